// table.js - a table, and a view that shows a long list as a table with a filter and pages.

import {repeat} from './api.js';
import {h, update} from './dom.js';
import {count, keyOf, number, textOf} from './text.js';

const PAGE_ROWS = 50;

// A column is {name, cell, isNumber, order}. cell(item) returns the content of a cell. If the
// column can be sorted, order(a, b) compares two items. On a narrow screen, each row is a block,
// and each cell shows the name of its column.
export const drawRow = (columns, item, properties) => h('tr', properties,
  columns.map(({name, cell, isNumber}, i) => i === 0 ? h('th', {scope: 'row'}, cell(item))
    : h('td', {'data-label': name, class: isNumber && 'number'}, cell(item))));

export const drawTable = (columns, rows, sorted, sort) => h('table', {},
  h('thead', {}, h('tr', {}, columns.map(column =>
    h('th', {scope: 'col', class: column.isNumber && 'number', 'aria-sort': column === sorted && 'other'},
      column.order ? h('button', {onclick: () => sort(column)}, column.name) : column.name)))),
  h('tbody', {}, rows));

// Shows a list, and reads it again and again until the signal aborts it. The path of the view
// is the first text of the filter. `list` has:
//   title, about   the heading, and a sentence below it
//   noun           what one item is called
//   columns        see drawRow(); the first one gives the first order
//   read(state)    returns {items, note, empty}; `note` is shown above the table, and `empty` in
//                  its place if there are no items; an item has an `id`, and a `text` for the filter
//   rows(item, state)   optional: returns the rows of an item
//   periodMs       optional: the time between two reads
export function showList(view, path, signal, list) {
  const {title, about, noun, columns, read, periodMs} = list;
  const rows = list.rows ?? (item => drawRow(columns, item, {key: item.id}));
  const state = {filter: textOf(keyOf(path)), open: new Set(), toggle};
  let page = 0, sorted = columns[0].order && columns[0];
  let result, failure, begun = 0, ended = 0;

  async function refresh() {
    const turn = ++begun;
    const outcome = await read(state).then(value => [value], error => [undefined, error]);
    if (turn > ended) { // an older read must not replace a newer one
      ended = turn;
      [result, failure] = outcome;
      draw();
    }
  }

  // Opens or closes the details of an item.
  function toggle(id) {
    state.open[state.open.has(id) ? 'delete' : 'add'](id);
    draw();
    refresh();
  }

  function turnTo(next) {
    page = next;
    draw();
  }

  function drawItems({items, empty}) {
    const wanted = state.filter.trim().toLowerCase();
    const found = items.filter(({text}) => text.toLowerCase().includes(wanted)).sort(sorted?.order ?? (() => 0));
    if (found.length === 0) {
      return h('p', {class: 'empty'}, wanted === '' ? empty : `No ${noun} matches “${state.filter}”.`);
    }
    const last = Math.ceil(found.length / PAGE_ROWS) - 1;
    page = Math.min(page, last);
    const first = page * PAGE_ROWS, shown = found.slice(first, first + PAGE_ROWS);
    const turn = (name, next) => h('button', {disabled: next < 0 || next > last, onclick: () => {
      turnTo(next);
      window.scrollTo(0, 0);
    }}, name);
    return [
      drawTable(columns, shown.map(item => rows(item, state)), sorted, column => {
        sorted = column;
        turnTo(0);
      }),
      h('p', {class: 'pages'},
        h('span', {class: 'hint'}, last > 0 && `${number(first + 1)}–${number(first + shown.length)} of `,
          count(found.length, noun), wanted !== '' && ` (filtered from ${number(items.length)})`),
        last > 0 && [turn('Previous', page - 1), turn('Next', page + 1)]),
    ];
  }

  const oninput = event => {
    state.filter = event.target.value;
    turnTo(0);
  };
  const draw = () => signal.aborted || update(view,
    h('div', {key: 'heading', class: 'heading'},
      h('div', {}, h('h2', {}, title), h('p', {class: 'hint'}, about)),
      h('input', {type: 'search', id: 'filter', value: state.filter, oninput, autocomplete: 'off', spellcheck: 'false',
                  placeholder: `Filter ${noun}s`, 'aria-label': `Filter ${noun}s`})),
    result?.note && h('p', {key: 'note', class: 'note'}, result.note),
    h('div', {key: 'list', class: 'card list'}, failure ? h('p', {class: 'empty failure'}, failure.message)
      : result ? drawItems(result) : h('p', {class: 'empty'}, 'Loading…')));

  draw();
  repeat(signal, refresh, periodMs);
}
