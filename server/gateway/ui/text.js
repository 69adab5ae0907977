// text.js - keys, values and numbers as text.
//
// Keys and values are bytes. In this program they are strings with one character
// per byte, so they compare in the order of the store.

const utf8 = new TextDecoder();

export function bytesOf(text) {
  return Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join('');
}

// This matches valid UTF-8, except for what a text field may change: control characters other than tab and
// newline, the separators U+2028 and U+2029, and the byte order mark.
const PRINTABLE = new RegExp(`((?:${[
  /[\t\n\x20-\x7e]+/, /\xc2[\xa0-\xbf]/, /[\xc3-\xdf][\x80-\xbf]/, /\xe0[\xa0-\xbf][\x80-\xbf]/, /\xed[\x80-\x9f][\x80-\xbf]/,
  /(?!\xe2\x80[\xa8\xa9]|\xef\xbb\xbf)[\xe1-\xec\xee\xef][\x80-\xbf]{2}/,
  /\xf0[\x90-\xbf][\x80-\xbf]{2}/, /[\xf1-\xf3][\x80-\xbf]{3}/, /\xf4[\x80-\x8f][\x80-\xbf]{2}/,
].map(({source}) => source).join('|')}){1,10000})`, 'g'); // the bound limits the stack of a match

const decode = bytes => /[\x80-\xff]/.test(bytes) ? utf8.decode(Uint8Array.from(bytes, c => c.charCodeAt(0))) : bytes;

// This matches the characters that have no shape, or that look like a space. The joiners of an emoji have a
// visible effect.
const EMOJI_JOINER = /(?<=[\p{Extended_Pictographic}\p{Emoji_Modifier}]\ufe0f?)(?:\u200d|\ufe0f)/u;
const INVISIBLE = new RegExp(
  `((?:(?!${EMOJI_JOINER.source}|[ \u3000])[\\p{Cf}\\p{Zs}\\p{Default_Ignorable_Code_Point}])+)`, 'u');

const escapeOf = bytes => ({text: bytes.replace(/./gs, hex), size: bytes.length, isEscape: true});

const splitInvisible = bytes => !/[\x80-\xff]/.test(bytes) ? {text: bytes, size: bytes.length}
  : decode(bytes).split(INVISIBLE).map((text, i) => i % 2 ? escapeOf(bytesOf(text)) : {text, size: bytesOf(text).length});

// Returns bytes as [{text, size, isEscape}...]. Each byte that cannot be seen becomes the escape \xNN.
export const partsOf = bytes =>
  bytes.split(PRINTABLE).flatMap((part, i) => i % 2 ? splitInvisible(part) : escapeOf(part)).filter(({size}) => size > 0);

// Returns the beginning of the bytes, with at most n parts.
export const firstParts = (bytes, n) => bytes.slice(0, partsOf(bytes).slice(0, n).reduce((sum, {size}) => sum + size, 0));

// Returns a name as one line, with the escapes of pawlctl. A space at either end is escaped too.
export const textOf = bytes =>
  partsOf(bytes).map(({text, isEscape}) => isEscape ? text : text.replace(/[\t\n]|\\(?=x)/g, hex)).join('').replace(/^ | $/g, hex);

// Returns a function that tells whether a text contains the filter, ignoring case. The filter may have
// a name as it is stored, or as textOf() shows it.
export function matcher(filter) {
  const forms = [filter, textOf(bytesOf(filter)), textOf(bytesOf(filter.toLowerCase()))].map(form => form.toLowerCase());
  return text => forms.some(form => text.toLowerCase().includes(form));
}

// Returns true if the filter is one of the IDs, or a part of one that is too long to match by chance.
export const hasId = (ids, filter) => filter.length >= 8 ? ids.some(matcher(filter)) : ids.includes(filter);

// Returns undefined unless all bytes are printable.
export const plainTextOf = bytes => bytes.replace(PRINTABLE, '') === '' ? decode(bytes) : undefined;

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
export const idOf = decimal => BigInt.asUintN(64, BigInt(decimal)).toString(16);
export const leaseIdOf = decimal => idOf(decimal).padStart(16, '0');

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

export const seconds = s => `${number(s)} s`;

// Returns a local time as pawlctl prints it, as in 2026-01-31T14:05:00+01:00.
export function timeOf(date) {
  const offset = -date.getTimezoneOffset(), zone = new Date(60000 * Math.abs(offset)).toISOString().slice(11, 16);
  return new Date(date.getTime() + 60000 * offset).toISOString().slice(0, 19) +
    (offset === 0 ? 'Z' : `${offset < 0 ? '-' : '+'}${zone}`);
}

// Returns an age in seconds as text. It is rounded down, so "1 h ago" is at least an hour.
export function ago(s) {
  const whole = unit => Math.floor(s / unit);
  return s < 10 ? 'just now' : s < 60 ? `${whole(1)} s ago` : s < 3600 ? `${whole(60)} min ago`
    : s < 172800 ? `${whole(3600)} h ago` : `${whole(86400)} days ago`;
}

export function isJson(bytes) {
  try {
    return JSON.parse(bytes) instanceof Object;
  } catch {
    return false;
  }
}

const FORMATTED_BYTES_MAX = 2e7; // the size grows with the square of the depth

// Returns a JSON object or array with one field per line, or undefined. Its tokens stay as they are,
// because JSON.parse() would change large numbers.
export function formatJson(bytes) {
  if (!isJson(bytes)) {
    return undefined;
  }
  let out = '', indent = '\n';
  for (const [token] of bytes.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[^\s"[\]{},:]+|\S/g)) {
    if (out.length > FORMATTED_BYTES_MAX) {
      return undefined;
    }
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
  return `${out}\n`;
}
