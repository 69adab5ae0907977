// table.js - a table, and a view that shows a long list as a table with a filter and pages.

import {readEach} from './api.js';
import {h, update} from './dom.js';
import {refresh, repeat} from './poll.js';
import {bytesOf, count, hasId, keyOf, matcher, number, pathOf, plainTextOf, textOf} from './text.js';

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
// is the text of the filter. `list` has:
//   title, about   the heading, and a sentence below it
//   noun           what one item is called; its plural is the name of the view
//   columns        see drawRow(); the first one gives the first order; a cell gets its item plus `state`
//   read(filter)   returns {items, note, empty, isPartial}; `note` is shown above the table, and `empty`
//                  in its place if there are no items; isPartial says that the filter may miss something;
//                  an item has an `id`, a `text` for the filter, and optional `ids` for hasId()
//   readRow(item, state)   optional: completes an item that is on the screen
//   rows(item)     optional: returns the rows of an item, which has `state`
//   periodMs       optional: the time between two reads
export function showList(view, path, signal, list) {
  const {title, about, noun, columns, read, readRow, periodMs} = list;
  const rows = list.rows ?? (item => drawRow(columns, item, {key: item.id}));
  const state = {filter: plainTextOf(keyOf(path)) ?? textOf(keyOf(path)), open: new Set(), toggle, limitOf, moreButton};
  const growth = new Map();
  let page = 0, sorted = columns[0].order && columns[0];
  let result, failure;

  async function readList() {
    const filter = state.filter.trim(), value = await read(filter);
    if (readRow) {
      await readEach(select(value.items).shown, item => readRow(item, state));
    }
    return {...value, filter};
  }

  function changed() {
    draw();
    refresh();
  }

  // Opens or closes the details of an item.
  function toggle(id) {
    state.open[state.open.has(id) ? 'delete' : 'add'](id);
    changed();
  }

  // A list inside an item has `first` entries, and ten times as many after each click on its moreButton().
  function limitOf(id, first) {
    return first * (growth.get(id) ?? 1);
  }

  function moreButton(id, left) {
    return left > 0 && h('button', {class: 'small', onclick: () => {
      growth.set(id, limitOf(id, 10));
      changed();
    }}, `Show more (${number(left)} left)`);
  }

  function turnTo(next) {
    page = next;
    changed();
  }

  // Returns the items that match the filter, and those of them that are on the current page.
  function select(items) {
    const filter = state.filter.trim(), matches = matcher(filter);
    const found = items.filter(({text, ids = []}) => matches(text) || hasId(ids, filter)).sort(sorted?.order ?? (() => 0));
    const last = Math.ceil(found.length / PAGE_ROWS) - 1;
    page = Math.max(Math.min(page, last), 0);
    return {found, last, shown: found.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS)};
  }

  function drawItems({items, empty, isPartial, filter}) {
    const wanted = state.filter.trim(), {found, last, shown} = select(items), first = page * PAGE_ROWS;
    if (found.length === 0) {
      return h('p', {class: 'empty'}, wanted !== filter ? 'Searching…' : wanted === '' ? empty
        : `No ${noun} matches “${wanted}”${isPartial ? ' in what was searched' : ''}.`);
    }
    const turn = (name, next) => h('button', {disabled: next < 0 || next > last, onclick: () => {
      turnTo(next);
      window.scrollTo(0, 0);
    }}, name);
    return [
      drawTable(columns, shown.map(item => rows({...item, state})), sorted, column => {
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
    history.replaceState(history.state, '', `#/${noun}s/${pathOf(bytesOf(state.filter))}`);
    turnTo(0);
  };
  const draw = () => signal.aborted || update(view,
    h('div', {key: 'heading', class: 'heading'},
      h('div', {}, h('h2', {}, title), h('p', {class: 'hint'}, about)),
      h('input', {type: 'search', id: 'filter', value: state.filter, oninput, autocomplete: 'off', spellcheck: 'false',
                  placeholder: `Filter ${noun}s`, 'aria-label': `Filter ${noun}s`})),
    result?.note && h('p', {key: 'note', class: 'note'}, result.note),
    failure && h('p', {key: 'failure', class: 'note failure'}, failure.message),
    (result || !failure) && h('div', {key: 'list', class: 'card list'}, result ? drawItems(result) : h('p', {class: 'empty'}, 'Loading…')));

  draw();
  repeat(signal, async () => {
    [result, failure] = await readList().then(value => [value], error => [result, error]);
    draw();
  }, periodMs);
}
