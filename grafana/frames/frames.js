// From the answers of Prometheus to the data frames that a panel shows.
//
// Transformations, overrides, mappings and units are those of @grafana/data. What Grafana's application adds is
// imitated here: the data source, and the registries that the library leaves empty.
'use strict';

const data = require('@grafana/data');
const { lastValueFrom } = require('rxjs');

const theme = data.createTheme();

// Settings of fields. Grafana ignores an override of any other (`setDynamicConfigValue` of @grafana/data).
const STANDARD = ['unit', 'min', 'max', 'decimals', 'noValue', 'color', 'thresholds', 'mappings', 'links'];
const CUSTOM = [
  'width', 'displayMode', 'drawStyle', 'lineWidth', 'fillOpacity', 'showPoints', 'spanNulls', 'stacking',
  'thresholdsStyle', 'axisSoftMax',
];
const NUMERIC = ['min', 'max', 'decimals'];

function setting(path, isCustom) {
  const id = isCustom ? `custom.${path}` : path;
  const shouldApply = (field) => field.type === data.FieldType.number || !NUMERIC.includes(id);
  return { id, path, name: id, isCustom, shouldApply, process: data.identityOverrideProcessor };
}

const settings = new data.FieldConfigOptionsRegistry(() => [
  ...STANDARD.map((path) => setting(path, false)),
  ...CUSTOM.map((path) => setting(path, true)),
]);

const { mergeTransformer, organizeFieldsTransformer } = data.standardTransformers;
data.standardTransformersRegistry.setInit(() =>
  [mergeTransformer, organizeFieldsTransformer].map((one) => ({ id: one.id, name: one.name, transformation: () => one })));

const times = (points, config) => ({ name: 'Time', type: 'time', config, values: points.map(([at]) => at * 1000) });
const numbers = (name, points) => ({ name, type: 'number', config: {}, values: points.map(([, value]) => value) });

function seriesFrame(target, { labels, points }, step) {
  const legend = target.legendFormat.replace(/{{(\w+)}}/g, (_, label) => labels[label] ?? '');
  const value = { ...numbers('Value', points), labels, config: legend ? { displayNameFromDS: legend } : {} };
  return data.createDataFrame({ refId: target.refId, fields: [times(points, { interval: step * 1000 }), value] });
}

// One frame for each query, also for one without data, with a column for each label (`transformDFToTable` in
// result_transformer.ts of Grafana's Prometheus data source, and `parseResponse` of its backend).
function tableFrame(target, answer, isOnly) {
  const points = answer.map((series) => series.points.at(-1));
  const names = new Set(answer.flatMap((series) => Object.keys(series.labels).sort()));
  const labels = [...names].map((name) => ({
    name, type: 'string', values: answer.map((series) => series.labels[name] ?? ''),
  }));
  const value = numbers(isOnly ? 'Value' : `Value #${target.refId}`, points);
  return data.createDataFrame({ refId: target.refId, fields: [times(points, {}), ...labels, value] });
}

/**
 * The frames of a panel. `answers` has a list of `{labels, points}` for each of its queries, where a point is a time in
 * seconds and a value; `step` is the time between two points.
 */
async function framesOf(panel, answers, step) {
  const raw = panel.targets.flatMap((target, i) => target.format === 'table'
    ? [tableFrame(target, answers[i], panel.targets.length === 1)]
    : answers[i].map((series) => seriesFrame(target, series, step)));
  const transformed = await lastValueFrom(data.transformDataFrame(panel.transformations ?? [], raw));
  return data.applyFieldOverrides({
    data: transformed,
    fieldConfig: structuredClone(panel.fieldConfig),
    fieldConfigRegistry: settings,
    replaceVariables: (text) => text,
    theme,
  });
}

/** The figures of a panel of the type `stat` or `bargauge`. */
function figuresOf(panel, frames) {
  const { fieldConfig, options: { reduceOptions } } = panel;
  return data.getFieldDisplayValues({ data: frames, fieldConfig, reduceOptions, replaceVariables: (text) => text, theme });
}

module.exports = { figuresOf, framesOf, settings, theme };
