// Transactions, and their form in the JSON API.

import type { Json } from "./messages.ts";
import { checkOptions } from "./options.ts";
import { encodeKey, encodeValue, type Data, type KeyValue } from "./values.ts";

export type Operator = "==" | "!=" | "<" | ">";

/**
 * A condition, such as `["owner", "value", "==", "ann"]`. A key that does not exist has the version
 * 0, and fails every comparison of its value.
 */
export type Compare =
  | readonly [key: Data, field: "value", operator: Operator, operand: Data]
  | readonly [
      key: Data,
      field: "version" | "createRevision" | "modRevision",
      operator: Operator,
      operand: bigint | number,
    ];

export type Operation =
  { readonly get: Data } | { readonly put: Data; readonly value: Data } | { readonly delete: Data };

export interface Txn {
  compare?: readonly Compare[] | undefined;
  /** These operations are executed if all comparisons hold. */
  then?: readonly Operation[] | undefined;
  otherwise?: readonly Operation[] | undefined;
}

export interface TxnResult {
  /** Whether all comparisons held, so that `then` was executed. */
  readonly succeeded: boolean;
  readonly revision: bigint;
  /** For each operation: the key of a get, the number of keys of a delete, or else undefined. */
  readonly results: readonly (KeyValue | number | undefined)[];
}

const FIELDS = new Map([
  ["value", { target: "VALUE", name: "value" }],
  ["version", { target: "VERSION", name: "version" }],
  ["createRevision", { target: "CREATE", name: "create_revision" }],
  ["modRevision", { target: "MOD", name: "mod_revision" }],
]);
const OPERATORS = new Map([
  ["==", "EQUAL"],
  ["!=", "NOT_EQUAL"],
  ["<", "LESS"],
  [">", "GREATER"],
]);

export function encodeTxn(txn: Txn): Json {
  const {
    compare = [],
    then = [],
    otherwise = [],
  } = checkOptions(txn, "compare", "then", "otherwise");
  return {
    compare: compare.map(encodeCompare),
    success: then.map(encodeOperation),
    failure: otherwise.map(encodeOperation),
  };
}

export function encodeCompare([key, field, operator, operand]: Compare): Json {
  const found = FIELDS.get(field);
  const result = OPERATORS.get(operator);
  if (!found || !result) {
    throw new TypeError(
      `a comparison must be [key, field, operator, operand], with one of the fields ` +
        `${[...FIELDS.keys()].join(", ")} and one of the operators ${[...OPERATORS.keys()].join(" ")}`,
    );
  }
  if (field !== "value" && typeof operand !== "bigint" && !Number.isSafeInteger(operand)) {
    throw new TypeError(`the operand for ${field} must be an integer`);
  }
  const encoded = field === "value" ? encodeValue(operand) : String(operand);
  return { key: encodeKey(key), target: found.target, result, [found.name]: encoded };
}

function encodeOperation(operation: Operation): Json {
  if ("get" in operation) {
    return { request_range: { key: encodeKey(checkOptions(operation, "get").get) } };
  }
  if ("delete" in operation) {
    return { request_delete_range: { key: encodeKey(checkOptions(operation, "delete").delete) } };
  }
  const { put, value } = checkOptions(operation, "put", "value");
  return { request_put: { key: encodeKey(put), value: encodeValue(value) } };
}

/** Returns a transaction that puts a key if it has not changed, and otherwise reads it. */
export function encodeSwap(key: Data, modRevision: bigint | undefined, put: Json): Json {
  const range = { key: encodeKey(key) };
  return {
    compare:
      modRevision === undefined ? [] : [encodeCompare([key, "modRevision", "==", modRevision])],
    success: [{ request_put: { ...range, ...put } }],
    failure: [{ request_range: range }],
  };
}
