// Renders the manual's reference tables from the code. Each goes between `<!-- name -->` and `<!-- /name -->`.
import { readFileSync } from 'node:fs';
import { APIS } from '../../protocols/kafka/apis.ts';
import { ERROR_STATUS } from '../../src/admin/http/errors.ts';
import { DEFINITIONS } from '../../src/config/definitions/topic-configs.ts';
import { configSchema } from '../../src/config/schema.ts';
import { type SchemaNode, schemaTree } from '../../src/config/schema-tree.ts';
import { DETAILED_METRICS, METRICS, type MetricDefinition, PREFIX } from '../../src/metrics/definitions.ts';
import { renderApiTable } from '../protocols/kafka/api-table.ts';
import { differences, packetTable, propertyTable, reasonTable } from '../protocols/mqtt/coverage-tables.ts';

const IGNORED_TOPIC_CONFIGS = DEFINITIONS.filter(({ honoured }) => !honoured).map(({ name }) => name);

const SECTIONS: Record<string, Record<string, () => string | Promise<string>>> = {
  'docs/admin-api.md': { errors: errorTable },
  'docs/configuration.md': { keys: keyTable, 'ignored topic configs': ignoredTopicConfigs },
  'docs/kafka.md': { apis: () => renderApiTable(APIS) },
  'docs/mqtt.md': { reasons: reasonTable },
  'protocols/mqtt/EDGE-CASES.md': { packets: packetTable, properties: propertyTable, differences },
  'docs/metrics.md': {
    metrics: () => metricTable(METRICS),
    'detailed metrics': () => metricTable(DETAILED_METRICS),
  },
};

export const GENERATED_PAGES = Object.keys(SECTIONS);

/** Returns the page with its generated sections up to date. */
export async function renderPage(file: string): Promise<string> {
  let page = readFileSync(file, 'utf8');
  for (const [name, render] of Object.entries(SECTIONS[file]!)) {
    const start = page.indexOf(`<!-- ${name} -->`);
    const end = page.indexOf(`<!-- /${name} -->`);
    if (start < 0 || end < start) throw new Error(`${file} has no markers for the section "${name}"`);
    page = `${page.slice(0, start)}<!-- ${name} -->\n\n${await render()}\n\n${page.slice(end)}`;
  }
  return page;
}

const code = (text: string): string => `\`${text}\``;
const codeList = (names: readonly string[]): string => names.map(code).join(', ');

function table(headings: string[], rows: string[][]): string {
  const line = (cells: string[]) =>
    `|${cells.map((cell) => (cell === '' ? ' ' : ` ${cell.replaceAll('|', '\\|')} `)).join('|')}|`;
  return [line(headings), `|${'---|'.repeat(headings.length)}`, ...rows.map(line)].join('\n');
}

function keyTable(): string {
  return table(['Key', 'Type', 'Default', 'Description'], keyRows(schemaTree(configSchema), ''));
}

function keyRows(node: SchemaNode, key: string): string[][] {
  // These would repeat the rows of topics.config.
  if (key === '[[topic]].config') return [];
  if (node.kind === 'tables') return keyRows(node.element, `[[${key.replace(/[[\]]/g, '')}]]`);
  if (node.kind === 'table') {
    // Topic configs without effect have their own section.
    const listed = [...node.keys].filter(
      ([name]) => key !== 'topics.config' || !IGNORED_TOPIC_CONFIGS.includes(name),
    );
    return listed.flatMap(([name, child]) =>
      keyRows(child, key === '' ? name : `${key}.${name.includes('.') ? `"${name}"` : name}`),
    );
  }
  const fallback = node.required ? 'required' : topicConfigDefault(key);
  const defaultValue = node.default === undefined ? fallback : code(JSON.stringify(node.default));
  return [
    [code(key), node.form, defaultValue, node.description + (node.restart ? ' Restart required.' : '')],
  ];
}

function topicConfigDefault(key: string): string {
  const definition = DEFINITIONS.find(({ name }) => key === `topics.config."${name}"`);
  // The flush configs inherit from [storage].
  if (definition === undefined || definition.name.startsWith('flush.')) return '';
  return Number(definition.default) > Number.MAX_SAFE_INTEGER ? 'unlimited' : code(definition.default);
}

function ignoredTopicConfigs(): string {
  return codeList(IGNORED_TOPIC_CONFIGS);
}

function metricTable(metrics: Readonly<Record<string, MetricDefinition>>): string {
  return table(
    ['Metric', 'Type', 'Labels', 'Description'],
    Object.entries(metrics).map(([name, { type, labels, help }]) => [
      code(PREFIX + name),
      type,
      codeList(labels),
      help,
    ]),
  );
}

function errorTable(): string {
  const codes = new Map<number, string[]>();
  for (const [name, status] of Object.entries(ERROR_STATUS))
    codes.set(status, [...(codes.get(status) ?? []), name]);
  return table(
    ['Status', 'Codes'],
    [...codes].map(([status, names]) => [String(status), codeList(names)]),
  );
}
