// Rewrites the zones in a time's text that other parsers misread: offsets with a name, and abbreviations with several meanings.

/** Not Cuba, which has its own CST and CDT. */
const AMERICA =
  /^(?!America\/Havana)(?:(?:America|US|Canada|Mexico)\/|[A-Z]ST\d[A-Z]DT$|Pacific\/Honolulu|Atlantic\/Bermuda)/;
const CUBA = /^(?:America\/Havana|Cuba)$/;

/** For each abbreviation, its offset in the zones that use it. */
const MEANINGS: Readonly<Record<string, Readonly<Record<string, RegExp>>>> = {
  AMT: { '-04:00': AMERICA, '+04:00': /Yerevan/ },
  AST: { '-04:00': AMERICA, '+03:00': /Aden|Baghdad|Bahrain|Kuwait|Qatar|Riyadh/ },
  BST: {
    '+01:00': /London|Belfast|Guernsey|Isle_of_Man|Jersey|^GB/,
    '+06:00': /Dhaka|Dacca/,
    '+11:00': /Bougainville/,
  },
  CDT: { '-05:00': AMERICA, '-04:00': CUBA },
  CST: {
    '-06:00': AMERICA,
    '-05:00': CUBA,
    '+08:00': /Shanghai|Chongqing|Chungking|Harbin|Maca[ou]|Taipei|^PRC|^ROC/,
  },
  GST: { '+04:00': /Dubai|Muscat/, '-02:00': /South_Georgia/ },
  IST: {
    '+05:30': /Kolkata|Calcutta|Colombo/,
    '+01:00': /Dublin|^Eire/,
    '+02:00': /Jerusalem|Tel_Aviv|^Israel/,
  },
  PST: { '-08:00': AMERICA, '+08:00': /Manila/ },
  SST: { '-11:00': /Pago_Pago|Midway|Samoa/, '+08:00': /Singapore/ },
};

/** A slash precedes names such as Etc/GMT+2, whose sign is inverted by definition. */
const NAME_START = '(?<![a-z/_])';
/** After another abbreviation, only a full offset counts, because CET-1 and EST+5 are POSIX zones. */
const OFFSET_NAME = String.raw`(?:(?:GMT|UTC|UT|Z) *|[a-z]{3,5}(?=[+-]\d\d:\d\d))`;
/** JavaScript adds the zone's long name in parentheses. */
const OFFSET = String.raw`([+-]\d{1,4}(?::\d\d){0,2})(?![\da-z:])(?: *\([^()]*\)$)?`;
const NAMED_OFFSET = new RegExp(NAME_START + OFFSET_NAME + OFFSET, 'gi');
/** POSIX zones such as CST6CDT and IST-5:30 state their offsets. */
const AMBIGUOUS_NAME = new RegExp(
  String.raw`${NAME_START}(?<!ST\d)(?:${Object.keys(MEANINGS).join('|')})(?![a-z]|[+-]?\d)`,
  'gi',
);

/** Removes the name from an offset such as GMT+02:00, which POSIX would read as two hours west. */
export function withPlainOffsets(text: string): string {
  return text.replace(NAMED_OFFSET, ' $1');
}

/** Replaces each abbreviation with several meanings, such as IST, by its offset in the zone. Undefined if it has none there. */
export function withResolvedAbbreviations(text: string, zoneName = ''): string | undefined {
  let isResolved = true;
  const resolved = text.replace(AMBIGUOUS_NAME, (name) => {
    const [offset] =
      Object.entries(MEANINGS[name.toUpperCase()]!).find(([, zones]) => zones.test(zoneName)) ?? [];
    isResolved &&= offset !== undefined;
    return ` ${offset}`;
  });
  return isResolved ? resolved : undefined;
}
