// Shows the dashboard in `window.shown` (see picture.py) with the components of @grafana/ui.
//
// The state timeline and the marks of annotations are part of Grafana's application only, so this page has its own.
'use strict';

const { cacheFieldDisplayNames, dateTime, getDisplayValueAlignmentFactors, ThemeContext } = require('@grafana/data');
const { BarGauge, BigValue, GlobalStyles, PanelChrome, TimeSeries, VizLegend, VizRepeater } = require('@grafana/ui');
const { TableNG } = require('@grafana/ui/unstable');
const { createElement: h } = require('react');
const { flushSync } = require('react-dom');
const { createRoot } = require('react-dom/client');
require('uplot/dist/uPlot.min.css');

const { figuresOf, framesOf, theme } = require('../frames/frames');

const { dashboard, answers, events, instance, start, end, step, layout } = window.shown;
const [from, to] = [dateTime(start * 1000), dateTime(end * 1000)];
const timeRange = { from, to, raw: { from, to } };

const div = (style, ...children) => h('div', { style }, ...children);

function repeated(panel, frames, size, more, renderValue) {
  return h(VizRepeater, {
    ...size,
    ...more,
    source: frames,
    orientation: panel.options.orientation,
    getValues: () => figuresOf(panel, frames),
    getAlignmentFactors: getDisplayValueAlignmentFactors,
    renderValue,
  });
}

function stat(panel, frames, size) {
  const { wideLayout, ...options } = panel.options;
  return repeated(panel, frames, size, { autoGrid: true, itemSpacing: 3 }, ({ value, ...place }) =>
    h(BigValue, { ...options, ...place, theme, value: value.display, disableWideLayout: !wideLayout }));
}

function bars(panel, frames, size) {
  return repeated(panel, frames, size, { itemSpacing: 10 }, ({ value, ...place }) => {
    const source = value.view.dataFrame.fields[value.colIndex];
    const field = { ...value.field, ...source.state.range };
    return h(BarGauge, { ...panel.options, ...place, theme, field, value: value.display, display: source.display });
  });
}

function table(panel, [data], size) {
  return h(TableNG, { ...size, data, sortBy: panel.options.sortBy, cellHeight: 'sm', timeRange });
}

function markEvents(plot) {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.font = `11px ${theme.typography.fontFamily}`;
  ctx.textBaseline = 'top';
  events.forEach((event, i) => {
    const [left, right] = [event.start, event.end].map((seconds) => plot.valToPos(seconds * 1000, 'x', true));
    const isLate = left > bbox.left + bbox.width / 2;
    ctx.fillStyle = theme.visualization.getColorByName(event.color);
    ctx.globalAlpha = 0.3;
    ctx.fillRect(left, bbox.top, Math.max(right - left, 2), bbox.height);
    ctx.globalAlpha = 1;
    ctx.textAlign = isLate ? 'right' : 'left';
    ctx.fillText(event.title, isLate ? left - 3 : right + 3, bbox.top + 4 + 13 * (i % 4));
  });
  ctx.restore();
}

function lines(panel, frames, size) {
  // NaN is a gap (`prepareGraphableFields` in Grafana's timeseries/utils.ts).
  for (const { fields: [, field] } of frames) field.values = field.values.map((one) => (Number.isFinite(one) ? one : null));
  const properties = { ...size, frames, timeRange, timeZone: 'browser', legend: panel.options.legend, structureRev: 1 };
  return h(TimeSeries, properties, (builder) => builder.addHook('draw', markEvents));
}

function timeline(panel, frames, { height }) {
  const legend = new Map();
  const percent = (seconds) => `${(seconds / (end - start)) * 100}%`;
  const rows = frames.map(({ fields: [time, field] }) => {
    const parts = field.values.map((value, i) => {
      const { text, color } = field.display(value);
      legend.set(text, { label: text, color, yAxis: 1 });
      const left = percent(time.values[i] / 1000 - start);
      return div({ position: 'absolute', left, width: `calc(${percent(step)} + 1px)`, height: '100%', background: color });
    });
    const name = div({ width: 110, fontSize: 12, alignSelf: 'center' }, field.state.displayName);
    return div({ flex: 1, display: 'flex' }, name, div({ flex: 1, position: 'relative', overflow: 'hidden' }, ...parts));
  });
  const items = [...legend.values()];
  return div({ height, display: 'flex', flexDirection: 'column', gap: 6 }, ...rows,
    h(VizLegend, { items, displayMode: 'list', placement: 'bottom' }));
}

const KINDS = { stat, bargauge: bars, table, timeseries: lines, 'state-timeline': timeline };

function empty(panel, _, size) {
  const style = { ...size, display: 'grid', placeItems: 'center', textAlign: 'center', color: theme.colors.text.secondary };
  return div(style, panel.fieldConfig.defaults.noValue ?? 'No data');
}

async function placed(panel, i) {
  const { x, y, w, h: rows } = panel.gridPos;
  const [column, row] = [(layout.width - layout.gap) / 24, layout.cell + layout.gap];
  const place = { position: 'absolute', left: layout.gap + x * column, top: layout.header + y * row };
  if (panel.type === 'row') return div({ ...place, ...theme.typography.h5, lineHeight: `${layout.cell}px` }, panel.title);
  if (!KINDS[panel.type]) throw new Error(`${panel.title}: cannot draw panels of type '${panel.type}'`);
  const content = answers[i].some((answer) => answer.length > 0) ? KINDS[panel.type] : empty;
  const frames = await framesOf(panel, answers[i], step);
  cacheFieldDisplayNames(frames);
  const chrome = {
    title: panel.title,
    width: Math.floor(w * column - layout.gap),
    height: rows * row - layout.gap,
    padding: panel.type === 'stat' ? 'none' : 'md',
  };
  return div(place, h(PanelChrome, chrome, (width, height) => content(panel, frames, { width, height })));
}

// picture.py reads the first outcome.
function report(outcome) {
  document.body.dataset.outcome ??= String(outcome);
}

async function main() {
  const time = `${from.format('HH:mm:ss')} to ${to.format('HH:mm:ss')}`;
  const title = [dashboard.title, instance, time].filter(Boolean).join(' · ');
  const header = div({ padding: '0 16px', lineHeight: `${layout.header}px` }, title);
  const panels = await Promise.all(dashboard.panels.map(placed));
  const root = createRoot(document.getElementById('root'), { onUncaughtError: report });
  flushSync(() => root.render(h(ThemeContext.Provider, { value: theme }, h(GlobalStyles), header, ...panels)));
  setTimeout(report, 1000, 'drawn');
}

main().catch(report);
