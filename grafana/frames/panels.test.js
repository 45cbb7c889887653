// What Grafana's library makes of the panels. Run by `test` in this folder.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const path = require('node:path');
const { test } = require('node:test');

const data = require('@grafana/data');
const { figuresOf, framesOf, settings, theme } = require('./frames');

// The library expects a browser.
globalThis.window = {};
globalThis.navigator ??= { languages: ['en-US'] };

const FOLDER = path.dirname(__dirname);
const PANELS = fs.readdirSync(FOLDER).filter((name) => name.endsWith('.json'))
  .flatMap((name) => JSON.parse(fs.readFileSync(path.join(FOLDER, name))).panels)
  .filter((panel) => panel.type !== 'row');

function ofType(...types) {
  const found = PANELS.filter((panel) => types.includes(panel.type));
  assert.notEqual(found.length, 0);
  return found;
}

const titled = (type, title) => ofType(type).find((panel) => panel.title === title);
const series = (labels, ...values) => ({ labels, points: values.map((value, i) => [i, value]) });
const text = (field, value) => data.formattedValueToString(field.display(value));
const color = (name) => data.colorManipulator.asHexString(theme.visualization.getColorByName(name));

/** The titles of the columns, and the texts of each row. */
async function cells(panel, answers) {
  const frames = await framesOf(panel, answers, 1);
  assert.equal(frames.length, 1, `${panel.title}: the queries are not merged`);
  const [frame] = frames;
  const row = (_, i) => frame.fields.map((field) => text(field, field.values[i]));
  return [frame.fields.map((field) => data.getFieldDisplayName(field, frame)), ...Array.from({ length: frame.length }, row)];
}

/** The labels that a table has columns for, each with this value. */
function labelsOf(panel, value) {
  const names = Object.keys(panel.transformations.at(-1).options.indexByName);
  return Object.fromEntries(names.filter((name) => !name.startsWith('Value')).map((name) => [name, value]));
}

/** All settings of a panel, as pairs of a name and a value. */
function settingsOf({ fieldConfig: { defaults: { custom = {}, ...standard }, overrides } }) {
  return [
    ...Object.entries(standard),
    ...Object.entries(custom).map(([name, value]) => [`custom.${name}`, value]),
    ...overrides.flatMap((override) => override.properties.map(({ id, value }) => [id, value])),
  ];
}

test('settings, units, matchers, reducers and transformations are known', () => {
  const units = data.getValueFormatterIndex();
  for (const panel of PANELS) {
    for (const [name, value] of settingsOf(panel)) {
      assert.ok(settings.getIfExists(name), `${panel.title}: ${name}`);
      if (name === 'unit') assert.ok(units[value], `${panel.title}: unit ${value}`);
      if (name === 'color') assert.ok(data.fieldColorModeRegistry.getIfExists(value.mode), panel.title);
    }
    const named = [
      [data.fieldMatchers, panel.fieldConfig.overrides.map((override) => override.matcher.id)],
      [data.fieldReducers, panel.options.reduceOptions?.calcs ?? []],
      [data.standardTransformersRegistry, (panel.transformations ?? []).map(({ id }) => id)],
    ];
    for (const [registry, ids] of named) {
      assert.deepEqual(ids.filter((id) => !registry.getIfExists(id)), [], panel.title);
    }
  }
});

// See `prepareTimelineFields` in TimelineChart/utils.ts of Grafana's application.
test('a timeline does not merge its states into thresholds', async () => {
  for (const panel of ofType('state-timeline')) {
    for (const frame of await framesOf(panel, panel.targets.map(() => [series({}, 0, 1)]), 1)) {
      assert.ok(!panel.options.mergeValues || frame.fields[1].config.color.mode !== 'thresholds', panel.title);
    }
  }
});

test('"Who led" tells leaders, followers and outages apart', async () => {
  const answers = [[series({}, 13, 11)], [series({ instance: 'm1' }, 2, 1, 0)]];
  const frames = await framesOf(titled('state-timeline', 'Who led'), answers, 1);
  const states = frames.flatMap((frame) => {
    const field = frame.fields[1];
    const name = data.getFieldDisplayName(field, frame);
    return field.values.map((value) => [name, text(field, value), field.display(value).color]);
  });
  assert.deepEqual(states, [
    ['writes', 'Writes commit', color('green')],
    ['writes', 'WRITES FAIL', color('red')],
    ['m1', 'leader', color('green')],
    ['m1', 'follower', color('blue')],
    ['m1', 'down', color('red')],
  ]);
});

test('each table has a row for each subject, and its columns in their order', async () => {
  for (const panel of ofType('table')) {
    const answers = panel.targets.map(() => [series(labelsOf(panel, 'a'), 1), series(labelsOf(panel, 'b'), 1)]);
    const [titles, ...rows] = await cells(panel, answers);
    const { renameByName } = panel.transformations.at(-1).options;
    assert.deepEqual(titles, [...new Set(Object.values(renameByName))], panel.title);
    assert.equal(rows.length, 2, panel.title);
    for (const { displayName } of panel.options.sortBy) assert.ok(titles.includes(displayName), panel.title);
  }
});

test('a cell without a value does not say that the panel has none', async () => {
  for (const panel of ofType('table').filter(({ targets }) => targets.length > 1)) {
    const [a, b] = ['a', 'b'].map((name) => series(labelsOf(panel, name), 1));
    for (const others of [[a], []]) {
      const [, ...rows] = await cells(panel, panel.targets.map((_, i) => (i === 0 ? [a, b] : others)));
      assert.equal(rows.length, 2, panel.title);
      assert.ok(!rows.flat().includes(panel.fieldConfig.defaults.noValue), `${panel.title}: ${rows[1]}`);
    }
  }
});

test('links name columns that their table has', async () => {
  for (const panel of ofType('table')) {
    const [frame] = await framesOf(panel, panel.targets.map(() => [series(labelsOf(panel, 'a'), 1)]), 1);
    const columns = data.getFieldDisplayValuesProxy({ frame, rowIndex: 0 });
    for (const { url } of frame.fields.flatMap((field) => field.config.links ?? [])) {
      for (const [, name] of url.matchAll(/\$\{__data\.fields\.(\w+)/g)) {
        assert.equal(columns[name]?.text, 'a', `${panel.title}: ${url}`);
      }
    }
  }
});

test('"Masters" has words and units, also for a master that is down', async () => {
  const m1 = { instance: 'm1' };
  const answers = [
    [series(m1, 2), series({ instance: 'm2' }, 0)],
    [series(m1, 0)],
    [series(m1, 3 * 2 ** 30)],
    [series(m1, 1e9)],
    [series({ ...m1, version: '1.10' }, 1)],
  ];
  assert.deepEqual(await cells(titled('table', 'Masters'), answers), [
    ['Master', 'State', 'Entries behind', 'Disk free', 'Full in', 'Version'],
    ['m1', 'leader', '0', '3 GiB', 'over a year', '1.10'],
    ['m2', 'down', '', '', '', ''],
  ]);
});

test('"What is wrong" shows subjects as they are named', async () => {
  const row = { problem: 'Role waits', where: '2024.10', runbook: 'role-waits', open: 'regency-frameworks' };
  const [, shown] = await cells(titled('table', 'What is wrong'), [[series(row, 1)]]);
  assert.deepEqual(shown, ['TICKET', ...Object.values(row)]);
});

test('each value that has a word is shown as that word, in its color', async () => {
  for (const panel of ofType('stat')) {
    const words = panel.fieldConfig.defaults.mappings.filter(({ type }) => type === 'value');
    for (const [value, word] of words.flatMap(({ options }) => Object.entries(options))) {
      const [{ display }] = figuresOf(panel, await framesOf(panel, [[series({}, Number(value))]], 1));
      assert.deepEqual([data.formattedValueToString(display), display.color], [word.text, color(word.color)]);
    }
  }
});

test('overrides of figures find the series that they name', async () => {
  for (const panel of ofType('stat')) {
    const figures = figuresOf(panel, await framesOf(panel, panel.targets.map(() => [series({}, 1)]), 1));
    for (const { matcher } of panel.fieldConfig.overrides) {
      const figure = figures.find(({ display }) => display.title === matcher.options);
      assert.equal(figure?.display.color, color('orange'), `${panel.title}: ${matcher.options}`);
    }
  }
});
