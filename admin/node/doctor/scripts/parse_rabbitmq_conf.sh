#!/bin/sh
# Usage: parse_rabbitmq_conf PLUGINS FILE
# Parses FILE with the broker's own parser from the directory PLUGINS, and prints "fault: CAUSE" if that fails.
export ERL_CRASH_DUMP_SECONDS=0 HOME=/
exec erl -noshell -boot no_dot_erlang +S 1 -pa "$1"/cuttlefish-*/ebin -eval '
    [File] = init:get_plain_arguments(),
    case cuttlefish_conf:file(File) of
        {errorlist, [{error, {conf_syntax, {_, {Line, _}}}} | _]} -> io:format("fault: line ~b~n", [Line]);
        {errorlist, [{error, {file_open, {_, Reason}}} | _]} -> io:format("fault: ~s~n", [file:format_error(Reason)]);
        {errorlist, _} -> io:format("fault: a value is invalid~n");
        _ -> ok
    end,
    halt().' -extra "$2"
