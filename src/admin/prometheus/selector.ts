// Turns label matchers into the filters and fields to scan, and into a test of each series found.
import { ALL_FIELDS } from '../../series/fields.ts';
import { FILTERS_MAX } from '../series/schemas.ts';
import { badData } from './errors.ts';
import { fieldLabel, fieldsOfLabel } from './field-label.ts';
import { ANY_TEXT, compilePattern, literalPattern, type Pattern, type Prefix } from './pattern.ts';
import { AGE_METRIC, type Matcher, metricOf } from './promql.ts';

/** A scan tests every topic once per block, so the results for a whole fleet should fit. */
const CACHED_BYTES_MAX = 2 * 1024 * 1024;
const CACHE_ENTRY_BYTES = 48;
const PATHS_MAX = 256;

interface Test extends Pattern {
  readonly label: string;
  readonly isNegated: boolean;
  /** Whether to try a field's quoted path too. */
  readonly hasQuotes: boolean;
}

export class Selector {
  readonly isAge: boolean;
  readonly filters: readonly string[];
  readonly fields: readonly string[];
  /** Whether the matchers of labels other than `topic` and `field` exclude every series. */
  readonly isEmpty: boolean;
  /** Set when a label was left out because matching it would take too long. */
  hasSkipped = false;
  readonly restrictsFields: boolean;
  readonly acceptsTopic: (topic: string) => boolean;
  readonly #acceptsField: (field: string) => boolean;

  /** @throws AdminError invalid_request */
  constructor(matchers: readonly Matcher[]) {
    const tests = matchers.map(({ label, operator, value }) => ({
      ...(operator.endsWith('~') ? compilePattern(label, value) : literalPattern([value])),
      label,
      isNegated: operator.startsWith('!'),
      hasQuotes: value.includes('"'),
    }));
    const metric = metricOf(matchers);
    this.isAge = metric === AGE_METRIC;
    const topicTests = tests.filter(({ label }) => label === 'topic');
    const fieldTests = tests.filter(({ label }) => label === 'field');
    this.restrictsFields = fieldTests.length > 0;
    this.acceptsTopic = cached((topic) => topicTests.every((test) => this.#passes(test, topic)));
    this.#acceptsField = cached((field) =>
      fieldTests.every((test) =>
        this.#passes(test, test.hasQuotes && test.matches(field) ? field : fieldLabel(field)),
      ),
    );
    this.isEmpty = tests
      .filter(({ label }) => label !== 'topic' && (label !== 'field' || this.isAge))
      .some((test) => !this.#passes(test, test.label === '__name__' ? metric : ''));
    if (this.isAge && this.isEmpty && this.restrictsFields)
      throw badData(`${AGE_METRIC} has no label "field"; select the devices by topic`);
    const wildcard = matchers.find(
      ({ label, operator, value }) => label === 'topic' && operator === '=' && /[+#]/.test(value),
    );
    if (wildcard !== undefined)
      throw badData(
        'MQTT wildcards are not supported in labels; write a pattern, such as topic=~"plant/[^/]+/temp"',
      );
    this.filters = filtersOf(narrowest(topicTests));
    this.fields = fieldsOf(narrowest(fieldTests));
  }

  /** The field `*` stands for readings that could not be decoded, which may belong to any field. */
  accepts(topic: string, field: string): boolean {
    return this.acceptsTopic(topic) && (field === ALL_FIELDS || this.#acceptsField(field));
  }

  #passes({ matches, isNegated }: Test, value: string): boolean {
    const isMatch = matches(value);
    this.hasSkipped ||= isMatch === undefined;
    return isMatch === !isNegated;
  }
}

function cached(test: (value: string) => boolean): (value: string) => boolean {
  const results = new Map<string, boolean>();
  let bytes = 0;
  return (value) => {
    const known = results.get(value);
    if (known !== undefined) return known;
    const result = test(value);
    bytes += CACHE_ENTRY_BYTES + value.length;
    if (bytes <= CACHED_BYTES_MAX) results.set(value, result);
    return result;
  };
}

/** Every value that the tests accept starts with one of the result's texts. */
function narrowest(tests: readonly Test[]): readonly Prefix[] {
  const candidates = tests.filter(({ isNegated }) => !isNegated).map(({ prefixes }) => prefixes);
  return candidates.find((prefixes) => prefixes.every(({ isWhole }) => isWhole)) ?? candidates[0] ?? ANY_TEXT;
}

function fieldsOf(prefixes: readonly Prefix[]): string[] {
  const fields = new Set<string>();
  for (const { text, isWhole } of prefixes) {
    const paths = isWhole ? fieldsOfLabel(text) : undefined;
    if (paths === undefined || fields.size + paths.length > PATHS_MAX) return [ALL_FIELDS];
    for (const path of paths) fields.add(path);
  }
  return [...fields].sort();
}

/** Widens the filters if there are too many. */
function filtersOf(prefixes: readonly Prefix[]): string[] {
  const subtree = (text: string): string =>
    `${text.slice(0, text.replace(/[+#].*/s, '').lastIndexOf('/') + 1)}#`;
  const isTopic = ({ text, isWhole }: Prefix): boolean => isWhole && text !== '' && !/[+#]/.test(text);
  const forms = [
    (prefix: Prefix) => (isTopic(prefix) ? prefix.text : subtree(prefix.text)),
    ({ text }: Prefix) => subtree(text.slice(0, text.indexOf('/') + 1)),
  ];
  const lists = forms.map((form) => [...new Set(prefixes.map(form))].sort());
  return lists.find((filters) => filters.length <= FILTERS_MAX) ?? ['#'];
}
