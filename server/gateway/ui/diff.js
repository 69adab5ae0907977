// diff.js - shows a value, and the difference of two values by lines. It says what it leaves out.

import {compare, EDITS_MAX} from './compare.js';
import {drawEscape, h} from './dom.js';
import {count, firstParts, formatJson, number, partsOf, size, textOf} from './text.js';

// These limits keep the page responsive. The first one is for a value, or for a line of a difference.
const TEXT_BYTES_MAX = 100000, DIFFERENCE_BYTES_MAX = 400000, ROWS_MAX = 5000;
const PARTS_MAX = 10000; // see partsOf(); binary data has one for every few bytes
const CONTEXT_LINES = 3;
// A part of a long line ends after a separator, so that an insertion does not shift the other parts.
const LONG_LINE_BYTES = 120, LINE_PART = /(?:: |[^,; \n]){1,60}[\x80-\xbf]{0,3}[,; ]*\n?|[,; \n]+/g;

// A version of a key is a pair (api.js), or has `deleted`. It is undefined if there is none.
export const exists = version => version !== undefined && !version.deleted;

const hint = (...children) => h('p', {class: 'hint'}, children);

// A UTF-8 character that the cut would split is left out.
const truncate = bytes => firstParts(bytes.length <= TEXT_BYTES_MAX ? bytes
  : bytes.slice(0, TEXT_BYTES_MAX).replace(/[\xc0-\xff][\x80-\xbf]{0,2}$/, ''), PARTS_MAX);

const drawBytes = bytes => partsOf(bytes).map(({text, isEscape}) => isEscape ? drawEscape(text) : text);

// Marks the spaces and tabs at the end of a line, which would otherwise look like no change.
function drawLine(bytes) {
  const [blanks] = bytes.match(/(?<![ \t])[ \t]*$/);
  return blanks === '' ? drawBytes(bytes)
    : [...drawBytes(bytes.slice(0, -blanks.length)), h('span', {class: 'blanks', title: 'Trailing whitespace'}, blanks)];
}

const bytesToShow = (version, isFormatted) =>
  !exists(version) ? '' : isFormatted && formatJson(version.value) || version.value;

function download({key, value, revision}) {
  const href = URL.createObjectURL(
    new Blob([Uint8Array.from(value, c => c.charCodeAt(0))], {type: 'application/octet-stream'}));
  const name = textOf(key).split('/').at(-1) || 'value';
  h('a', {href, download: name.replace(/(?<=.)(\.\w+)?$/, `-${revision}$1`)}).click();
  URL.revokeObjectURL(href);
}

// `about` is shown above the value, beside its download button.
export function drawValue(version, isFormatted, about) {
  const bytes = bytesToShow(version, isFormatted), shown = truncate(bytes);
  const hasNewline = shown === version.value && shown.endsWith('\n');
  return [
    h('div', {class: 'about'}, about, h('button', {class: 'small', onclick: () => download(version)}, 'Download')),
    h('pre', {class: 'value', tabindex: 0, 'aria-label': 'Value'}, bytes === '' ? drawEscape('empty')
      : hasNewline ? [drawBytes(shown.slice(0, -1)), h('span', {class: 'newline', title: 'Final newline'}, '\n')] : drawBytes(shown)),
    bytes !== version.value && hint('This is formatted JSON, not the stored text.'),
    shown.length < bytes.length && hint(`Only the first ${size(shown.length)} are shown. The download has the whole value.`),
  ];
}

const isChanged = ({sign}) => sign !== ' ';
const isLong = line => line.length > LONG_LINE_BYTES;

// Compares by lines, as pawlctl does. If a long line could hide the change, long lines are compared in parts.
function findRows(from, to) {
  const lines = [from, to].map(value => value.match(/[^\n]*\n|[^\n]+/g) ?? []), whole = compare(...lines);
  if (from === '' || to === '' || !whole.rows.some(row => isChanged(row) && isLong(row.line))) {
    return whole;
  }
  const [a, b] = lines.map(all => all.flatMap(line => isLong(line) ? line.match(LINE_PART) : line));
  const same = [...a, undefined].findIndex((part, i) => part !== b[i]); // even too many edits must not hide the first one
  const {rows, isReplaced} = compare(a.slice(same), b.slice(same));
  return {rows: [...a.slice(0, same).map(line => ({sign: ' ', line})), ...rows], isReplaced, isSplit: true};
}

// Shows the changed lines with their numbers, and a few lines around them.
export function drawDifference(from, to, isFormatted = false) {
  const a = bytesToShow(from, isFormatted), b = bytesToShow(to, isFormatted);
  if (a === b) {
    return hint(exists(from) !== exists(to) ? 'The value is empty.'
      : exists(from) && from.value !== to.value ? 'The values differ only in JSON whitespace.'
        : exists(from) && from.lease !== to.lease ? 'Only the lease differs.' : 'No differences.');
  }
  const {rows, isReplaced, isSplit} = findRows(a, b), unit = isSplit ? 'part' : 'line';
  const {elements, omitted} = drawRows(rows, unit, a.includes('\n') || b.includes('\n'));
  return [
    h('pre', {class: rows.length < 1000 ? 'difference' : 'difference long', tabindex: 0}, elements),
    isSplit && hint('Long lines are shown in parts.'),
    (a !== bytesToShow(from) || b !== bytesToShow(to)) && hint('This compares formatted JSON, not the stored text.'),
    isReplaced && hint(`More than ${number(EDITS_MAX)} ${unit}s differ, so ${isSplit ? 'the rest' : 'the whole value'} is shown as replaced.`),
    omitted > 0 && h('p', {class: 'note warn'}, `This leaves out ${count(omitted, `more changed ${unit}`)}. `,
      h('code', {}, 'pawlctl diff'), ' prints all of them.'),
  ];
}

// Returns the elements for the rows that fit, and the number of changed rows that do not.
function drawRows(rows, unit, hasLines) {
  const lastRows = ['+', '-'].map(other => rows.findLast(({sign}) => sign !== other));
  const isNear = new Uint8Array(rows.length + 1).fill(1, -1);
  rows.forEach((row, i) => isChanged(row) && isNear.fill(1, Math.max(i - CONTEXT_LINES, 0), i + CONTEXT_LINES + 1));
  const elements = [], remark = text => elements.push(h('span', {class: 'skipped'}, text));
  let i = 0, old = 1, next = 1, skipped = 0, bytes = 0, parts = 0;
  for (; i < rows.length && elements.length < ROWS_MAX && bytes < DIFFERENCE_BYTES_MAX && parts < PARTS_MAX; i++) {
    const {sign, line} = rows[i], endsLine = line.endsWith('\n');
    const numbers = {'data-old': sign !== '+' && (endsLine ? old++ : old), 'data-new': sign !== '-' && (endsLine ? next++ : next)};
    skipped = isNear[i] ? 0 : skipped + 1;
    if (skipped > 0) {
      if (isNear[i + 1]) {
        remark(count(skipped, `unchanged ${unit}`));
      }
      continue;
    }
    const text = line.replace(/\n$/, ''), shown = truncate(text);
    const isLineEnd = shown === text && (endsLine || lastRows.includes(rows[i]));
    const drawn = isLineEnd && sign !== ' ' ? drawLine(shown) : drawBytes(shown);
    bytes += shown.length;
    parts += drawn.length;
    elements.push(h({' ': 'span', '-': 'del', '+': 'ins'}[sign], numbers, `${sign} `, drawn));
    if (shown.length < text.length) {
      remark(`The last ${size(text.length - shown.length)} of this line are not shown`);
    }
    if (hasLines && !endsLine && lastRows.includes(rows[i])) {
      remark('No newline at the end');
    }
  }
  return {elements, omitted: rows.slice(i).filter(isChanged).length};
}
