"""Compare a command's CPU time, including its reaped children, with a baseline's. Input and output are JSON."""

import json
import os
import resource
import statistics
import sys


def main() -> None:
    work = json.load(sys.stdin)

    def cpu(argv, env):
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        pid = os.fork()
        if not pid:
            null = os.open("/dev/null", os.O_RDWR)
            for fd in (0, 1, 2):
                os.dup2(null, fd)
            os.execve(argv[0], argv, env)
        _, status = os.waitpid(pid, 0)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        used = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        return used * 1000, os.waitstatus_to_exitcode(status)

    baseline = work["baseline"]
    argv = work["argv"]
    env = {**os.environ, **work["env"]}
    cpu(baseline, env), cpu(argv, env)  # Warm up the page cache.
    pairs = [(cpu(argv, env), cpu(baseline, env)) for _ in range(work["runs"])]
    print(
        json.dumps(
            {
                "rc": pairs[0][0][1],
                "cpu_ms": statistics.median_high([a[0] for a, b in pairs]),
                "baseline_ms": statistics.median_high([b[0] for a, b in pairs]),
                "ratio": statistics.median_high([a[0] / b[0] for a, b in pairs]),
            }
        )
    )


if __name__ == "__main__":
    main()
