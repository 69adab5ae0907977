// text.js - keys, values and numbers as text.
//
// Keys and values are bytes. In this program they are strings with one character
// per byte, so they compare in the order of the store.

const utf8 = new TextDecoder('utf-8', {fatal: true});

export function bytesOf(text) {
  return Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join('');
}

// Returns bytes as readable text. Control characters and invalid UTF-8 become \xNN.
export function textOf(bytes) {
  try {
    return utf8.decode(Uint8Array.from(bytes, c => c.charCodeAt(0)))
      .replace(/[\0-\x08\x0b-\x1f\x7f]/g, hex);
  } catch {
    return bytes.replace(/[^\n\x20-\x7e]/g, hex);
  }
}

const hex = c => '\\x' + c.charCodeAt(0).toString(16).padStart(2, '0');

// These two functions encode a key for the address of a view, and decode it.
export const pathOf = key => key.replace(/[^\w/.:@-]/g, c =>
  '%' + c.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0'));
export const keyOf = path => bytesOf(path).replace(/%([0-9a-f]{2})/gi, (_, digits) =>
  String.fromCharCode(parseInt(digits, 16)));

// Returns the end of the range of all keys with this prefix. '\0' is the end of all keys.
export function endOf(prefix) {
  const stem = prefix.replace(/\xff+$/, '');
  return stem === '' ? '\0'
    : stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
}

// IDs come as decimal strings; locks, logs and pawlctl have them in hexadecimal.
export const idOf = decimal => BigInt(decimal).toString(16);

export const count = (n, one, many = one + 's') =>
  `${number(n)} ${Number(n) === 1 ? one : many}`;

export const number = n => Number(n).toLocaleString('en', {maximumFractionDigits: n < 10 ? 1 : 0});

export function size(bytes) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  let i = 0, n = Number(bytes);
  for (; n >= 1000 && i < units.length - 1; i++) {
    n /= 1000;
  }
  return `${n.toLocaleString('en', {maximumFractionDigits: n < 10 && i > 0 ? 1 : 0})} ${units[i]}`;
}

export function milliseconds(ms) {
  return ms < 10 ? `${ms.toFixed(1)} ms` : ms < 1000 ? `${ms.toFixed(0)} ms`
    : `${(ms / 1000).toFixed(1)} s`;
}

export function seconds(s) {
  s = Number(s);
  return s < 120 ? `${s} s` : s < 7200 ? `${Math.round(s / 60)} min`
    : s < 172800 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}

// Formats JSON with one member per line. Its tokens stay as they are, because JSON.parse()
// would change large numbers. Other text is returned unchanged.
export function lines(text) {
  try {
    if (typeof JSON.parse(text) !== 'object') {
      return text;
    }
  } catch {
    return text;
  }
  let out = '', indent = '\n';
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[^\s"[\]{},:]+|\S/g)) {
    if (token === '{' || token === '[') {
      indent += '  ';
      out += token + indent;
    } else if (token === '}' || token === ']') {
      indent = indent.slice(0, -2);
      out += indent + token;
    } else {
      out += token === ',' ? token + indent : token === ':' ? ': ' : token;
    }
  }
  return out;
}

// difference() compares the lines of two texts by their longest common subsequence, and
// returns [[' ' | '-' | '+', line]...]. Large texts with many changes are shown as replaced.
// An undefined text has no lines.
const CELLS_MAX = 4e6;
export function difference(from, to) {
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
