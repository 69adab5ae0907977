// dom.js - builds elements, and updates a part of the page to a new description.

import {ago, textOf, timeOf} from './text.js';

const SVG = new Set(['svg', 'g', 'title', 'path', 'line', 'rect', 'text', 'circle']);
const HANDLERS = ['onclick', 'oninput', 'onchange', 'ontoggle'];

// Returns an element, as in h('a', {href: '#'}, 'text', child). A property that is false or
// undefined is left out. `key` identifies an element among its siblings.
export function h(name, properties = {}, ...children) {
  const element = SVG.has(name)
    ? document.createElementNS('http://www.w3.org/2000/svg', name)
    : document.createElement(name);
  for (const [property, value] of Object.entries(properties)) {
    if (property === 'key' || property.startsWith('on')) {
      element[property] = value;
    } else if (value !== undefined && value !== false) {
      element.setAttribute(property, value === true ? '' : value);
    }
  }
  element.append(...flatten(children));
  return element;
}

const flatten = children =>
  children.flat(Infinity).filter(child => child !== undefined && child !== null && child !== false);

export const hint = (...children) => h('span', {class: 'hint'}, children);

// An escape has its own style, so that it differs from the same characters in a value.
export const drawEscape = text => h('span', {class: 'escape'}, text);

export const drawName = bytes =>
  textOf(bytes).split(/((?:\\x[0-9a-f]{2})+)/).map((text, i) => i % 2 ? drawEscape(text) : text).filter(Boolean);

// The age of an event is measured by the clock of a member, because the clock of the browser
// may be wrong.
let clockAheadMs = 0;
export const setClock = memberMs => { clockAheadMs = memberMs - Date.now(); };
export const now = () => (Date.now() + clockAheadMs) / 1000; // in seconds since 1970
const ageOf = date => ago(now() - date / 1000);

// Returns an element that shows a time, given in seconds since 1970, as in "3 min ago". Its
// tooltip has the date.
export function timeAgo(s) {
  const date = new Date(1000 * s);
  return h('time', {datetime: date.toISOString(), title: timeOf(date)}, ageOf(date));
}

export function updateTimes() {
  for (const time of document.querySelectorAll('time')) {
    update(time, ageOf(new Date(time.dateTime)));
  }
}

// Returns a function that schedules draw(). However often it is called, draw() runs at most
// once per frame.
export function perFrame(draw) {
  let isPlanned = false;
  return () => {
    if (!isPlanned) {
      isPlanned = true;
      requestAnimationFrame(() => {
        isPlanned = false;
        draw();
      });
    }
  };
}

// Makes `children` the content of `parent`. Elements that stay are changed and not replaced,
// so they keep the focus, and a <details> stays open.
export function update(parent, ...children) {
  const next = flatten(children).map(child =>
    child instanceof Node ? child : document.createTextNode(child));
  const keys = new Set(next.map(child => child.key));
  const known = new Map();
  for (const child of [...parent.childNodes]) {
    if (child.key !== undefined && !keys.has(child.key)) {
      child.remove();
    } else if (child.key !== undefined) {
      known.set(child.key, child);
    }
  }
  next.forEach((child, i) => {
    const at = parent.childNodes[i];
    const old = child.key === undefined ? (at?.key === undefined ? at : undefined)
      : known.get(child.key);
    if (old?.nodeName !== child.nodeName) {
      parent.insertBefore(child, at ?? null);
      return;
    }
    if (old !== at) {
      parent.insertBefore(old, at);
    }
    change(old, child);
  });
  while (parent.childNodes.length > next.length) {
    parent.lastChild.remove();
  }
}

function change(old, next) {
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) {
      old.data = next.data;
    }
    return;
  }
  for (const {name} of [...old.attributes]) {
    if (!next.hasAttribute(name) && name !== 'open') {
      old.removeAttribute(name);
    }
  }
  for (const {name, value} of next.attributes) {
    if (old.getAttribute(name) !== value && name !== 'open') {
      old.setAttribute(name, value);
    }
  }
  for (const handler of HANDLERS) {
    old[handler] = next[handler];
  }
  update(old, ...next.childNodes);
}
