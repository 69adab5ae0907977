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

// These two functions encode a key for the URL of a view, and decode it.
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

// Returns an age in seconds as text. It is rounded down, so "1 h ago" is at least an hour.
export function ago(s) {
  const whole = unit => Math.floor(s / unit);
  return s < 10 ? 'just now' : s < 60 ? `${whole(1)} s ago` : s < 3600 ? `${whole(60)} min ago`
    : s < 172800 ? `${whole(3600)} h ago` : `${whole(86400)} days ago`;
}

// Formats JSON with one field per line. Its tokens stay as they are, because JSON.parse() would
// change large numbers. Other text is returned unchanged.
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
