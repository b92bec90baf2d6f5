"""The token and catalogue checkers."""

from __future__ import annotations

from typing import Any

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, run_checker
from quorate.lab.checkers.catalogue import NOT_FOUND, CatalogueChecker
from quorate.lab.checkers.tokens import TokenChecker
from tests.support.histories import LOAD, HistoryBuilder
from tests.support.verdicts import kinds


class TestTokens:
    def check(self, builder: HistoryBuilder, **options: Any) -> Verdict:
        return run_checker(TokenChecker(LOAD, **options), builder.history)

    def base_history(self) -> HistoryBuilder:
        return HistoryBuilder().warm().ok("issue", 1).fault().ok("validate", 1, "valid", node="n2")

    def test_valid_until_revoked(self) -> None:
        verdict = self.check(self.base_history().ok("revoke", 1).ok("validate", 1, "gone"))
        assert verdict.value == VALID
        assert verdict.offending == ()
        assert verdict.metrics["accepted"] == 1
        assert verdict.metrics["refused"] == 1
        assert verdict.metrics["revoked"] == 1

    def test_lost(self) -> None:
        verdict = self.check(self.base_history().ok("validate", 1, "gone", node="n3"))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"lost"}
        assert "at n3" in verdict.offending[0]

    def test_refusal_is_valid_only_after_a_revocation_that_may_have_succeeded(self) -> None:
        assert self.check(self.base_history().info("revoke", 1).ok("validate", 1, "gone")).value == VALID
        assert self.check(self.base_history().fail("revoke", 1).ok("validate", 1, "gone")).value == INVALID
        assert self.check(self.base_history().ok("validate", 1, "gone").ok("revoke", 1)).value == INVALID
        # During the revocation, either result is valid.
        for answer in ("valid", "gone"):
            run = self.base_history().ok("revoke", 1, at=5.0, took=1.0).ok("validate", 1, answer, at=4.9, took=0.5)
            assert self.check(run).value == VALID

    def test_token_may_be_refused_until_its_issue_is_acknowledged(self) -> None:
        run = self.base_history().ok("issue", 2, at=5.0, took=1.0).ok("validate", 2, "gone", at=5.5, took=0.1)
        assert self.check(run).value == VALID
        assert self.check(self.base_history().info("issue", 2).ok("validate", 2, "gone")).value == VALID
        assert self.check(self.base_history().ok("validate", 3, "gone")).value == VALID

    def test_revoked_token_may_be_accepted_within_the_cache_lifetime(self) -> None:
        run = self.base_history().ok("revoke", 1).wait(34).ok("validate", 1, "valid")
        verdict = self.check(run)
        assert verdict.value == VALID
        assert verdict.metrics["accepted after revocation"] == 1
        assert 34 < verdict.metrics["longest acceptance (s)"] < 34.1
        verdict = self.check(run, lag=30.0)
        assert verdict.value == INVALID
        assert kinds(verdict) == {"stale"}
        run.wait(2).ok("validate", 1, "valid")
        assert self.check(run).value == INVALID

    def test_refusal_confirms_an_indeterminate_revocation(self) -> None:
        run = self.base_history().info("revoke", 1).wait(100).ok("validate", 1, "valid")
        assert self.check(run).value == VALID
        run = self.base_history().info("revoke", 1).ok("validate", 1, "gone").wait(36).ok("validate", 1, "valid")
        assert kinds(self.check(run)) == {"stale"}

    def test_lag_counts_from_the_first_revocation(self) -> None:
        run = self.base_history().ok("revoke", 1).wait(30).info("revoke", 1).ok("revoke", 1).wait(10)
        assert self.check(run.ok("validate", 1, "valid")).value == INVALID

    def test_token_that_was_never_issued_is_unexpected(self) -> None:
        assert kinds(self.check(self.base_history().ok("validate", 9, "valid"))) == {"unexpected"}
        verdict = self.check(self.base_history().ok("validate", 2, "valid").ok("issue", 2).ok("validate", 2, "valid"))
        assert kinds(verdict) == {"unexpected"}

    def test_token_whose_issue_timed_out_is_recovered(self) -> None:
        for run in (self.base_history().info("issue", 2), self.base_history().fail("issue", 2)):
            verdict = self.check(run.ok("validate", 2, "valid"))
            assert verdict.value == VALID
            assert verdict.metrics["recovered"] == 1

    def test_failed_validation_is_ignored(self) -> None:
        run = self.base_history().op("fail", "validate", 1, "gone")
        assert self.check(run).value == VALID

    def test_malformed_result_is_unknown(self) -> None:
        assert self.check(self.base_history().ok("validate", 1, "perhaps")).value == UNKNOWN

    def test_insufficient_traffic_is_unknown(self) -> None:
        assert self.check(HistoryBuilder().warm().fault().ok("validate", 7, "gone")).value == UNKNOWN
        assert self.check(HistoryBuilder().fault().ok("issue", 1).ok("validate", 1, "valid")).value == UNKNOWN
        assert self.check(HistoryBuilder().warm().ok("issue", 1).ok("validate", 1, "valid").fault()).value == UNKNOWN
        assert self.check(self.base_history().ok("issue", 2)).value == UNKNOWN


class TestCatalogue:
    def check(self, builder: HistoryBuilder, **options: Any) -> Verdict:
        return run_checker(CatalogueChecker(LOAD, **options), builder.history)

    def base_history(self) -> HistoryBuilder:
        return HistoryBuilder().warm().ok("create-keypair", "k1").ok("create-flavor", "f1").fault()

    def list(self, run: HistoryBuilder, keypairs: list[str], flavors: tuple[str, ...] = ("f1",)) -> HistoryBuilder:
        return run.ok("list-keypairs", None, keypairs).ok("list-flavors", None, list(flavors), node="n2")

    def test_object_is_listed_from_create_until_delete(self) -> None:
        run = self.list(self.base_history(), ["k1"]).ok("delete-keypair", "k1").ok("create-keypair", "k2")
        verdict = self.check(self.list(run, ["k2"]))
        assert verdict.value == VALID
        assert verdict.offending == ()
        assert verdict.metrics["created"] == 3
        assert verdict.metrics["deleted"] == 1
        assert verdict.metrics["lists"] == 4

    def test_lost(self) -> None:
        verdict = self.check(self.list(self.base_history(), []))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"lost"}
        assert "k1" in verdict.offending[0]
        verdict = self.check(self.list(self.base_history(), ["k1"], ()))
        assert verdict.value == INVALID
        assert verdict.metrics["lost"] == 1

    def test_a_delete_that_ran_twice(self) -> None:
        verdict = self.check(self.list(self.base_history().info("delete-keypair", "k1", NOT_FOUND), []))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"repeated"}

    def test_lost_from_one_list_only(self) -> None:
        verdict = self.check(self.list(self.list(self.list(self.base_history(), ["k1"]), []), ["k1"]))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"lost"}

    def test_lost_object_is_counted_once(self) -> None:
        verdict = self.check(self.list(self.list(self.list(self.base_history(), []), []), []))
        assert verdict.metrics["lost"] == 1

    def test_kinds_have_separate_namespaces(self) -> None:
        for keypairs, value in (([], INVALID), (["k1"], VALID)):
            run = self.list(self.base_history().ok("create-flavor", "k1"), keypairs, ("f1", "k1"))
            assert self.check(run).value == value

    def test_absence_is_valid_only_after_a_delete_that_may_have_succeeded(self) -> None:
        assert self.check(self.list(self.base_history().info("delete-keypair", "k1"), [])).value == VALID
        assert self.check(self.list(self.base_history().info("delete-keypair", "k1"), ["k1"])).value == VALID
        assert self.check(self.list(self.base_history().fail("delete-keypair", "k1"), [])).value == INVALID
        late = self.list(self.base_history(), []).info("delete-keypair", "k1")
        assert self.check(late).value == INVALID

    def test_a_list_that_overlaps_a_change_may_show_either(self) -> None:
        for names in ([], ["k1"]):
            run = self.base_history().ok("delete-keypair", "k1", at=5.0, took=1.0)
            run.ok("list-keypairs", None, names, at=4.9, took=0.5).wait(9)
            assert self.check(self.list(run, [])).value == VALID
        for names in (["k1"], ["k1", "k2"]):
            run = self.base_history().ok("create-keypair", "k2", at=5.0, took=1.0)
            run.ok("list-keypairs", None, names, at=5.5, took=0.1).wait(9)
            assert self.check(self.list(run, ["k1", "k2"])).value == VALID

    def test_object_must_stay_listed_once_it_was_listed(self) -> None:
        run = self.base_history().ok("create-keypair", "k2", at=5.0, took=1.0)
        run.ok("list-keypairs", None, ["k1", "k2"], at=5.1, took=0.1)
        run.ok("list-keypairs", None, ["k1"], at=5.3, took=0.1).wait(9)
        assert kinds(self.check(self.list(run, ["k1", "k2"]))) == {"lost"}

    def test_resurrected(self) -> None:
        run = self.list(self.base_history().ok("delete-keypair", "k1"), [])
        verdict = self.check(self.list(run, ["k1"]))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"resurrected"}
        assert self.check(self.list(self.base_history().ok("delete-keypair", "k1"), ["k1"])).value == INVALID

    def test_lists_may_be_stale_within_the_lag(self) -> None:
        for after, value, stale in ((0.3, VALID, 1), (1.2, INVALID, 0)):
            run = self.base_history().ok("delete-keypair", "k1", at=5.0, took=1.0)
            run.ok("list-keypairs", None, ["k1"], at=6.0 + after, took=0.1).wait(9)
            verdict = self.check(self.list(run, []), lag=1.0)
            assert verdict.value == value
            assert verdict.metrics["stale"] == stale
        for after, value in ((0.3, VALID), (1.2, INVALID)):
            run = self.base_history().ok("create-keypair", "k2", at=5.0, took=1.0)
            run.ok("list-keypairs", None, ["k1"], at=6.0 + after, took=0.1).wait(9)
            assert self.check(self.list(run, ["k1", "k2"]), lag=1.0).value == value
        back = self.base_history().ok("delete-keypair", "k1", at=5.0, took=0.1)
        back.ok("list-keypairs", None, [], at=5.2, took=0.1).ok("list-keypairs", None, ["k1"], at=7.0, took=0.1).wait(9)
        assert kinds(self.check(self.list(back, []), lag=1.0)) == {"resurrected"}

    def test_object_must_stay_absent_once_its_deletion_was_observed(self) -> None:
        run = self.list(self.list(self.base_history().info("delete-keypair", "k1"), []), ["k1"])
        assert kinds(self.check(run)) == {"resurrected"}
        slow = self.base_history().ok("delete-keypair", "k1", at=5.0, took=9.0)
        slow.ok("list-keypairs", None, [], at=6.0).ok("list-keypairs", None, ["k1"], at=7.0).wait(20)
        assert kinds(self.check(self.list(slow, []))) == {"resurrected"}

    def test_indeterminate_create_may_take_effect_but_not_be_undone(self) -> None:
        run = self.base_history().info("create-keypair", "k2")
        assert self.check(self.list(run, ["k1"])).value == VALID
        verdict = self.check(self.list(run, ["k1", "k2"]))
        assert verdict.value == VALID
        assert verdict.metrics["recovered"] == 1
        assert kinds(self.check(self.list(run, ["k1"]))) == {"lost"}

    def test_object_that_was_never_created_is_unexpected(self) -> None:
        assert kinds(self.check(self.list(self.base_history(), ["k1", "k9"]))) == {"unexpected"}
        assert kinds(self.check(self.list(self.base_history().fail("create-keypair", "k2"), ["k1", "k2"]))) == {
            "unexpected"
        }
        early = self.list(self.base_history(), ["k1", "k2"]).ok("create-keypair", "k2")
        assert kinds(self.check(self.list(early, ["k1", "k2"]))) == {"unexpected"}

    def test_objects_without_the_prefix_are_ignored(self) -> None:
        run = (
            HistoryBuilder()
            .warm()
            .ok("create-keypair", "ours-1")
            .fault()
            .ok("list-keypairs", None, ["m1", "m1", "ours-1"])
        )
        assert self.check(run, prefix="ours-").value == VALID
        assert self.check(run).value == INVALID
        run.ok("list-keypairs", None, ["ours-1", "ours-2"])
        assert self.check(run, prefix="ours-").value == INVALID

    def test_listed_twice(self) -> None:
        verdict = self.check(self.list(self.base_history(), ["k1", "k1"]))
        assert verdict.value == INVALID
        assert kinds(verdict) == {"duplicated"}

    def test_change_without_a_later_list_is_unknown(self) -> None:
        run = self.list(self.base_history(), ["k1"])
        assert self.check(run.ok("create-keypair", "k2")).value == UNKNOWN
        assert self.check(self.list(run, ["k1", "k2"]).ok("delete-keypair", "k1")).value == UNKNOWN
        assert self.check(self.list(run, ["k2"])).value == VALID
        assert self.check(self.base_history().ok("list-keypairs", None, ["k1"])).value == UNKNOWN
        # After an indeterminate delete, there is nothing to verify.
        run = self.list(self.base_history(), ["k1"]).ok("create-keypair", "k2").info("delete-keypair", "k2")
        assert self.check(run).value == VALID

    def test_failed_list_is_ignored(self) -> None:
        assert self.check(self.list(self.base_history().op("fail", "list-keypairs", None, []), ["k1"])).value == VALID

    def test_insufficient_traffic_is_unknown(self) -> None:
        assert self.check(HistoryBuilder().warm().fault().ok("list-keypairs", None, [])).value == UNKNOWN
        assert self.check(self.list(HistoryBuilder().fault().ok("create-flavor", "f1"), [])).value == UNKNOWN
        assert self.check(self.list(HistoryBuilder().warm().ok("create-flavor", "f1"), []).fault()).value == UNKNOWN

    def test_reused_name_is_unknown(self) -> None:
        assert self.check(self.list(self.base_history().info("create-keypair", "k1"), ["k1"])).value == UNKNOWN
