// compare.js - finds the changed lines of two values. It makes the same choices as `pawlctl diff`
// (client/ctl/base/diff.c), which explains the algorithm of Myers.

/** With more added and removed lines than this, the whole value counts as replaced. */
export const EDITS_MAX = 2000;

/** @typedef {{sign: ' ' | '-' | '+', line: string}} Row  a line includes its newline, if it has one */

/**
 * Marks the lines that a and b have in common. Returns false if that needs too many edits.
 * @param {Int32Array} a  equal lines have equal numbers
 * @param {Int32Array} b
 * @param {Uint8Array} isCommonA
 * @param {Uint8Array} isCommonB
 */
function markCommon(a, b, isCommonA, isCommonB) {
  /** @type {Int32Array[]} reach[d][d + k] is the highest x of a path with d edits that ends where x - y = k. */
  const reach = [];
  /** @type {(d: number, k: number) => number} */
  const previousDiagonal = (d, k) => k === -d || k !== d && reach[d - 1][d + k - 2] < reach[d - 1][d + k] ? k + 1 : k - 1;
  /** @type {(d: number, k: number) => number} */
  const afterEdit = (d, k) => {
    const previous = previousDiagonal(d, k);
    return d === 0 ? 0 : reach[d - 1][d - 1 + previous] + Number(previous < k);
  };
  /** @type {(d: number, k: number) => void} */
  const markPath = (d, k) => {
    for (; d >= 0; k = previousDiagonal(d--, k)) {
      const from = afterEdit(d, k), end = reach[d][d + k];
      isCommonA.fill(1, from, end);
      isCommonB.fill(1, from - k, end - k);
    }
  };

  for (let d = 0; d <= EDITS_MAX; d++) {
    reach.push(new Int32Array(2 * d + 1));
    for (let k = -d; k <= d; k += 2) {
      let x = afterEdit(d, k);
      while (x < a.length && x - k < b.length && a[x] === b[x - k]) {
        x++;
      }
      reach[d][d + k] = x;
      if (x >= a.length && x - k >= b.length) {
        markPath(d, k);
        return true;
      }
    }
  }
  return false;
}

/**
 * Returns the rows for the lines of two values. isReplaced says that some of the changed ones may be equal.
 * @param {string[]} a
 * @param {string[]} b
 * @returns {{rows: Row[], isReplaced: boolean}}
 */
export function compare(a, b) {
  /** @type {Map<string, number>} */
  const numbers = new Map();
  /** @param {string} line */
  const numberOf = line => numbers.get(line) ?? numbers.set(line, numbers.size).size - 1;
  const isCommonA = new Uint8Array(a.length), isCommonB = new Uint8Array(b.length);
  const isReplaced = a.length > 0 && b.length > 0 &&
    !markCommon(Int32Array.from(a, numberOf), Int32Array.from(b, numberOf), isCommonA, isCommonB);
  /** @type {Row[]} */
  const rows = [];
  for (let x = 0, y = 0; x < a.length || y < b.length;) {
    const sign = x < a.length && !isCommonA[x] ? '-' : y < b.length && !isCommonB[y] ? '+' : ' ';
    rows.push({sign, line: sign === '+' ? b[y] : a[x]});
    x += Number(sign !== '+');
    y += Number(sign !== '-');
  }
  return {rows, isReplaced};
}
