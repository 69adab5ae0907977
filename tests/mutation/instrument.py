"""Rewrites a C file so that it contains all its mutants, each behind a switch (see switch.h).

This technique is known as mutant schemata: a mutant needs no build of its own. A switch is
consulted only where it would change a value, so a test that never consults it cannot detect it.
"""

import re
from dataclasses import dataclass

import tree_sitter
import tree_sitter_c

PARSER = tree_sitter.Parser(tree_sitter.Language(tree_sitter_c.language()))
MOVED_BOUNDARIES = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}

# No unit test is expected to notice a missing assertion, log line, error text, metric or free().
# Calls such as waiter_free() are not in this list, because they also unlink or cancel things.
IGNORED_CALLS = [
    r"ASSERT\w*|static_assert|abort|check_all(?=\(r\))",  # the last is that of raft/check.c
    r"log_line|log_bad_credentials|caller_log_\w+|warnlimit_\w+",
    r"rpc_call_set_detail|arena_printf|histogram_add",
    r"__builtin_prefetch|va_\w+",
    r"free|raft_mem_free|mem_free_secret|url_list_free|\w+_free_unpacked",
    r"[A-Z]\w+_free\w*|sqlite3_free|json_object_put|json_tokener_free",  # those of libraries
    r"(?!snapshot_copy)\w+_release",
]
IGNORED = re.compile(rf"(\(void\))?({'|'.join(IGNORED_CALLS)})\(|[\w>.-]*\bstats(\.|->)")


@dataclass(frozen=True)
class Mutant:
    id: int
    file: str
    lines: range
    change: str
    code: str

    def __str__(self):
        return f"{self.file}:{self.lines.start}: #{self.id} {self.change}: {self.code}"


def text_of(node):
    return " ".join(node.text.decode().split()) if node else ""


def operator_of(node):
    is_binary = node.type == "binary_expression"
    return text_of(node.child_by_field_name("operator")) if is_binary else ""


def is_ignored(node):
    field = node.child_by_field_name
    if node.type == "if_statement" and not field("alternative"):
        body = [child for child in field("consequence").named_children if child.type != "comment"]
        has_call = re.search(r"\w\(", text_of(field("condition")))
        return all(map(is_ignored, body)) and not has_call
    if node.type == "argument_list":  # The exit is mutated, but its message is not.
        return text_of(node.prev_sibling) == "log_die"
    if node.type in ("call_expression", "expression_statement"):
        return bool(IGNORED.match(text_of(node)) or re.fullmatch(r"\(void\)\w+;", text_of(node)))
    if node.type == "declaration":  # These initialisers must be constant.
        return any(text_of(child) in ("static", "constexpr") for child in node.children)
    return node.type.startswith("preproc")


def is_condition(node):
    """Return whether this is the condition of a branch, or a test of equality on its own."""
    parent = node.parent
    if parent.child_by_field_name("condition") == node:
        return parent.type != "switch_statement" and text_of(node) not in ("(true)", "(0)")
    is_nested = parent.type in ("binary_expression", "parenthesized_expression")
    return operator_of(node) in ("==", "!=") and not is_nested


def is_operand(node):
    """Return whether this is one operand of a chain of && or of ||."""
    chain = operator_of(node.parent)
    is_expression = node.is_named and node.type != "comment"
    return chain in ("&&", "||") and is_expression and operator_of(node) != chain


class Rewriter:
    """Each method returns the new text of a node, which keeps its number of lines."""

    def __init__(self, file, source, mutants):
        self.file, self.source, self.mutants = file, source, mutants

    def add(self, node, change):
        lines = range(node.start_point[0] + 1, node.end_point[0] + 2)
        self.mutants.append(Mutant(len(self.mutants) + 1, self.file, lines, change, text_of(node)))
        return len(self.mutants)

    def rewrite(self, node, in_function):
        if is_ignored(node):
            return node.text.decode()
        if not in_function or node.has_error:  # Some macros are not valid syntax for the parser.
            return self.rewrite_children(node, in_function)
        if operator_of(node) in MOVED_BOUNDARIES:
            code = self.move_boundary(node)
        else:
            code = self.rewrite_children(node, True)
        if is_condition(node):
            code = f"(!!({code}) != mutant_is_on({self.add(node, 'negate')}))"
        if is_operand(node):
            code = self.drop_operand(node, code)
        if node.type == "expression_statement" and node.named_children:
            code = self.delete_statement(node, code)
        return code

    def rewrite_children(self, node, in_function):
        code, position = "", node.start_byte
        for child in node.children:
            code += self.source[position : child.start_byte].decode()
            code += self.rewrite(child, in_function or node.type == "compound_statement")
            position = child.end_byte
        return code + self.source[position : node.end_byte].decode()

    def move_boundary(self, node):
        left = self.rewrite(node.child_by_field_name("left"), True)
        right = self.rewrite(node.child_by_field_name("right"), True)
        operator = operator_of(node)
        number = self.add(node, f"{operator} to {MOVED_BOUNDARIES[operator]}")
        code = f"MUTANT_COMPARE({number}, ({left}), {operator}, ({right}))"
        return code + "\n" * (node.text.count(b"\n") - code.count("\n"))

    def drop_operand(self, node, code):
        """The operand is still evaluated, but its value is ignored."""
        chain = operator_of(node.parent)
        switch = f"mutant_is_on({self.add(node, f'drop from {chain}')})"
        return f"(({code}) || {switch})" if chain == "&&" else f"(({code}) && !{switch})"

    def delete_statement(self, node, code):
        switch = f"mutant_is_on({self.add(node, 'delete')})"
        if re.match(r"[A-Z_]+\(", code):  # A macro need not be an expression.
            return f"if ({switch}) {{}} else {code}"
        # An `if` would end the lifetime of the statement's compound literals.
        return f"{switch} ? (void)0 : (void)({code.removesuffix(';')});"


def instrument(file, source, mutants):
    """Return the new bytes of a source file, and append its mutants to the list."""
    # The parser would take the body of such a type for a function's. Only warnings depend on it.
    source = re.sub(rb"\b(enum|struct) \[\[nodiscard\]\]", rb"\1", source)
    # It would take `STACK_OF(X509) *p` for a multiplication, so OpenSSL's macro is expanded here.
    source = re.sub(rb"\bSTACK_OF\((\w+)\)", rb"struct stack_st_\1", source)
    code = Rewriter(file, source, mutants).rewrite(PARSER.parse(source).root_node, False)
    return f'#include "tests/mutation/switch.h"\n#line 1\n{code}'.encode()
