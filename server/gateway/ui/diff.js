// diff.js - shows a value, and the difference of two values by lines.

import {h} from './dom.js';
import {count, lines, size, textOf} from './text.js';

const TEXT_MAX = 100000, CONTEXT_LINES = 3;

// A version of a key is a pair (api.js), or has `deleted`. It is undefined if there is none.
export const exists = version => version !== undefined && !version.deleted;

// A cut inside a UTF-8 character would make the whole text invalid, so that character is left out.
const truncate = value => value.length <= TEXT_MAX ? value
  : value.slice(0, TEXT_MAX).replace(/[\xc0-\xff][\x80-\xbf]{0,2}$/, '');

const textOfVersion = version => exists(version) ? lines(textOf(truncate(version.value))) : undefined;

const drawLimit = (...versions) => versions.some(version => exists(version) && version.value.length > TEXT_MAX) &&
  h('p', {class: 'hint'}, `Only the first ${size(TEXT_MAX)} of the value are shown.`);

export const drawValue = version => [
  h('pre', {class: 'value', tabindex: 0, 'aria-label': 'Value'}, textOfVersion(version) || '(empty)'),
  drawLimit(version),
];

// Shows the changed lines with their numbers, and a few lines around them.
export function drawDifference(from, to) {
  const edits = difference(textOfVersion(from), textOfVersion(to));
  if (edits.every(([sign]) => sign === ' ')) {
    return drawLimit(from, to) || h('p', {class: 'hint'}, exists(from) && from.value !== to.value
      ? 'The values differ only in JSON whitespace or escaping.' : 'No differences.');
  }
  const isChanged = edit => edit[0] !== ' ';
  const isNear = i => i >= edits.length || edits.slice(Math.max(i - CONTEXT_LINES, 0), i + CONTEXT_LINES + 1).some(isChanged);
  const rows = [];
  let old = 0, next = 0, skipped = 0;
  edits.forEach(([sign, line], i) => {
    const numbers = {'data-old': sign !== '+' && ++old, 'data-new': sign !== '-' && ++next};
    if (isNear(i)) {
      rows.push(h({' ': 'span', '-': 'del', '+': 'ins'}[sign], numbers, `${sign} ${line}`));
      skipped = 0;
    } else {
      skipped++;
      if (isNear(i + 1)) {
        rows.push(h('span', {class: 'skipped'}, count(skipped, 'unchanged line')));
      }
    }
  });
  return [h('pre', {class: 'difference', tabindex: 0}, rows), drawLimit(from, to)];
}

// difference() compares the lines of two texts by their longest common subsequence, and returns [['
// ' | '-' | '+', line]...]. Large texts with many changes are shown as replaced. An undefined input
// has no lines.
const CELLS_MAX = 4e6;
function difference(from, to) {
  const a = from?.split('\n') ?? [], b = to?.split('\n') ?? [];
  let start = 0, end = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) {
    start++;
  }
  while (end < a.length - start && end < b.length - start &&
         a[a.length - 1 - end] === b[b.length - 1 - end]) {
    end++;
  }
  return [
    ...a.slice(0, start).map(line => [' ', line]),
    ...changes(a.slice(start, a.length - end), b.slice(start, b.length - end)),
    ...a.slice(a.length - end).map(line => [' ', line]),
  ];
}

function changes(a, b) {
  const width = b.length + 1;
  const out = [];
  let i = 0, j = 0;
  if (a.length * b.length > 0 && a.length * b.length <= CELLS_MAX) {
    // common[i * width + j]: how many lines a[i...] and b[j...] have in common.
    const common = new Uint32Array((a.length + 1) * width);
    for (let y = a.length - 1; y >= 0; y--) {
      for (let x = b.length - 1; x >= 0; x--) {
        common[y * width + x] = a[y] === b[x] ? common[(y + 1) * width + x + 1] + 1
          : Math.max(common[(y + 1) * width + x], common[y * width + x + 1]);
      }
    }
    while (i < a.length && j < b.length) {
      if (a[i] === b[j]) {
        out.push([' ', a[i++]]);
        j++;
      } else if (common[(i + 1) * width + j] >= common[i * width + j + 1]) {
        out.push(['-', a[i++]]);
      } else {
        out.push(['+', b[j++]]);
      }
    }
  }
  return [...out, ...a.slice(i).map(line => ['-', line]), ...b.slice(j).map(line => ['+', line])];
}
