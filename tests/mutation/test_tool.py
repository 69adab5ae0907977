"""Tests the tool itself: which code it mutates, and which verdicts it reports and saves."""

import contextlib
import io
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

import score
from instrument import Mutant, instrument
from runner import Case, Runner, Verdict

MUTANT = Mutant(1, "server/a.c", range(7, 8), "delete", "f();")
CASES = [
    Case("tests/server/test_a", "first", "a", cpu_s=1, hits=frozenset({1})),
    Case("tests/server/test_b", "second", "b", cpu_s=2, hits=frozenset({1})),
]


def changes_in(source):
    mutants = []
    instrument("a.c", source.encode(), mutants)
    return [f"{mutant.change}: {mutant.code}" for mutant in mutants]


class InstrumentTest(unittest.TestCase):
    def test_exit_is_mutated_but_not_its_message(self):
        changes = changes_in('void f(void) { if (e) { log_die(a < b ? "x" : "y"); } }')
        self.assertEqual(changes, ["negate: (e)", 'delete: log_die(a < b ? "x" : "y");'])

    def test_destructor_and_its_calls_are_mutated(self):
        source = "void waiter_free(int *w) { unlink(w); free(w); } void f() { waiter_free(w); }"
        self.assertEqual(changes_in(source), ["delete: unlink(w);", "delete: waiter_free(w);"])

    def test_code_that_no_test_can_notice_is_not_mutated(self):
        source = 'void f(int x) { (void)x; ASSERT(x > 0); if (x) { log_line(1, "x"); free(p); } }'
        self.assertEqual(changes_in(source), [])

    def test_constant_expressions_are_not_mutated(self):
        source = """void f() {
            static_assert(A < B);
            constexpr int a = A < B;
            thread_local static int b = A < B;
        }"""
        self.assertEqual(changes_in(source), [])

    def test_nodiscard_type_is_not_taken_for_a_function(self):
        source = """
            enum [[nodiscard]] status { OK, BAD = A < B };
            typedef enum [[nodiscard]] { YES, NO } answer_t;
            struct [[nodiscard]] result { char text[A < B ? A : B]; };
            [[nodiscard]] enum status f() { g(); return OK; }"""
        self.assertEqual(changes_in(source), ["delete: g();"])

    def test_declaration_of_an_openssl_stack_is_not_taken_for_a_statement(self):
        source = "void f() { STACK_OF(X509) *named = g(); h(named); }"
        self.assertEqual(changes_in(source), ["delete: h(named);"])

    def test_null_pointers_empty_initialisers_and_checked_sums_are_mutated(self):
        source = "void f() { if (ckd_add(&n, a, b)) { *p = (struct s){}; p = nullptr; } }"
        self.assertEqual(
            changes_in(source),
            ["negate: (ckd_add(&n, a, b))", "delete: *p = (struct s){};", "delete: p = nullptr;"],
        )


class RunnerTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.execute = self.enterContext(mock.patch("runner.execute"))

    def judge(self, failing):
        """Judge MUTANT in a new run, in which these pairs of a case and a mutant's id fail."""
        self.execute.reset_mock()
        self.execute.side_effect = lambda _, case, **variables: (
            (case.name, int(variables["MUTANT_ID"])) not in failing,
        )
        return Runner(None, self.directory).judge(MUTANT, CASES)

    def cases_run(self):
        return {call.args[1].name for call in self.execute.call_args_list}

    def test_survivor_is_not_tried_again(self):
        self.assertIs(self.judge(set()), Verdict.SURVIVED)
        self.assertIs(self.judge(set()), Verdict.SURVIVED)
        self.assertEqual(self.cases_run(), set())

    def test_killed_mutant_is_not_tried_again(self):
        self.assertIs(self.judge({("second", 1)}), Verdict.KILLED)
        self.assertIs(self.judge(set()), Verdict.KILLED)
        self.assertEqual(self.cases_run(), set())

    def test_failure_without_the_mutant_is_undecided_until_the_next_run(self):
        self.assertIs(self.judge({("first", 1), ("first", 0)}), Verdict.UNDECIDED)
        self.assertIs(self.judge({("first", 1)}), Verdict.KILLED)

    def test_only_the_undecided_program_is_tried_again(self):
        self.judge({("first", 1), ("first", 0)})
        self.assertIs(self.judge(set()), Verdict.SURVIVED)
        self.assertEqual(self.cases_run(), {"first"})

    def test_another_case_can_kill_an_undecided_mutant(self):
        self.assertIs(self.judge({("first", 1), ("first", 0), ("second", 1)}), Verdict.KILLED)

    def test_report_does_not_count_an_undecided_mutant_as_a_survivor(self):
        output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        with mock.patch("score.WORK", self.directory):
            score.print_report({"group": [MUTANT]}, {MUTANT: Verdict.UNDECIDED}, {1})
        self.assertIn("server/a.c:7: #1 delete: f();  [undecided]\n", output.getvalue())
        self.assertRegex(output.getvalue(), r"survived unreached undecided\ngroup +1 +0 +0 +0 +1\n")

    def test_interrupt_names_the_running_test_and_starts_no_other(self):
        runner, output = Runner(None, self.directory), io.StringIO()
        has_started, has_printed = threading.Event(), threading.Event()

        def run_until_printed(*_, **__):
            has_started.set()
            return (has_printed.wait(60),)

        def press_control_c(_):
            has_started.wait(60)
            raise KeyboardInterrupt

        self.execute.side_effect = run_until_printed
        stderr = mock.Mock(write=lambda text: (output.write(text), has_printed.set()))
        self.enterContext(contextlib.redirect_stderr(stderr))
        self.enterContext(mock.patch("score.as_completed", press_control_c))
        with self.assertRaises(KeyboardInterrupt):
            list(score.run_all("", runner, lambda m: runner.judge(m, CASES), [MUTANT], 1))
        self.assertRegex(output.getvalue(), "waiting for .*\n  tests/server/test_a first")
        self.assertEqual(self.cases_run(), {"first"})
        self.assertEqual(runner.verdicts.entries, {})


if __name__ == "__main__":
    unittest.main()
