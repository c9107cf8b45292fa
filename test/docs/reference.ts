// Renders the manual's reference tables from the code. Each goes between `<!-- name -->` and `<!-- /name -->`.
import { readFileSync } from 'node:fs';
import { APIS } from '../../protocols/kafka/apis.ts';
import { ERROR_STATUS } from '../../src/admin/http/errors.ts';
import { DEFINITIONS } from '../../src/config/definitions/topic-configs.ts';
import { configSchema } from '../../src/config/schema.ts';
import { type SchemaNode, schemaTree } from '../../src/config/schema-tree.ts';
import { DETAILED_METRICS, METRICS, type MetricDefinition, PREFIX } from '../../src/metrics/definitions.ts';
import { renderApiTable } from '../protocols/kafka/api-table.ts';
import { reasonTable } from '../protocols/mqtt/coverage-tables.ts';
import { CONFIG_SECTIONS } from './config-sections.ts';
import { problemRows } from './problems.ts';

const IGNORED_TOPIC_CONFIGS = DEFINITIONS.filter(({ honoured }) => !honoured).map(({ name }) => name);

const SECTIONS: Record<string, Record<string, () => string | Promise<string>>> = {
  'docs/guides/admin-api.md': { errors: errorTable },
  'docs/reference/configuration.md': { keys: keySections, 'ignored topic configs': ignoredTopicConfigs },
  'docs/operations/troubleshooting.md': {
    problems: () => table(['Severity', '`kind`', 'Condition'], problemRows()),
  },
  'docs/guides/kafka.md': { apis: () => renderApiTable(APIS) },
  'docs/guides/mqtt.md': { reasons: reasonTable },
  'docs/reference/metrics.md': {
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

/** One heading and table per section of the file, after a list of the sections. */
function keySections(): string {
  const sections = new Map<string, string[][]>();
  for (const row of keyRows(schemaTree(configSchema), '')) {
    const name = sectionOf(row[0]!.slice(1));
    sections.set(name, [...(sections.get(name) ?? []), row]);
  }
  const introductions = [...sections.keys()].map((name) => {
    const introduction = CONFIG_SECTIONS[name];
    if (introduction === undefined) throw new Error(`Describe ${name} in test/docs/config-sections.ts`);
    return [name, introduction] as const;
  });
  const anchor = (name: string) => `${name.replace(/[^\w]/g, '')}-keys`;
  return [
    introductions.map(([name]) => `[${code(name)}](#${anchor(name)})`).join(', '),
    ...introductions.flatMap(([name, introduction]) => [
      `### ${code(name)} keys`,
      introduction,
      table(['Key', 'Type', 'Default', 'Description'], sections.get(name)!),
    ]),
  ].join('\n\n');
}

/** Returns the header of the key's section: the longest one that is described, or else the outermost. */
function sectionOf(key: string): string {
  const [first, second] = key.replace(/[[\]`]/g, '').split('.');
  if (`[${first}.${second}]` in CONFIG_SECTIONS) return `[${first}.${second}]`;
  return key.startsWith('[[') ? `[[${first}]]` : `[${first}]`;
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
  const form = node.form === 'true or false' ? 'boolean' : node.form;
  return [[code(key) + (node.restart ? '†' : ''), form, defaultValue, node.description]];
}

function topicConfigDefault(key: string): string {
  const definition = DEFINITIONS.find(({ name }) => key === `topics.config."${name}"`);
  // The flush configs inherit from [storage], and min.insync.replicas follows the number of replicas.
  if (definition === undefined || /^(flush\.|min\.insync\.)/.test(definition.name)) return '';
  return Number(definition.default) > Number.MAX_SAFE_INTEGER ? 'unlimited' : code(definition.default);
}

function ignoredTopicConfigs(): string {
  return codeList(IGNORED_TOPIC_CONFIGS);
}

/** One table per type, so that no row repeats it. */
function metricTable(metrics: Readonly<Record<string, MetricDefinition>>): string {
  const tables = new Map<string, string[][]>();
  for (const [name, { type, labels, help }] of Object.entries(metrics)) {
    const series = labels.length > 0 ? `${name}{${labels.join(',')}}` : name;
    tables.set(type, [...(tables.get(type) ?? []), [code(PREFIX + series), help]]);
  }
  return [...tables].map(([type, rows]) => table([`Metric (${type})`, 'Description'], rows)).join('\n\n');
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
