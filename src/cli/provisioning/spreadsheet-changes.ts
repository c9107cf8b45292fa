// Recognizes the device names that a spreadsheet takes for numbers or dates, before and after it has changed them.

const MONTH = '(?:jan|feb|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug|sept?|oct|nov|dec)';
const CONVERTED_FORMS = [
  /^0\d+$/,
  // Excel saves these in scientific notation.
  /^\d{12,}$/,
  /^\d+(?:\.\d+)?e-?0*\d{1,3}$/i,
  // Depending on the locale, a dot marks decimals, thousands or a date.
  /^\d+\.\d*$/,
  /^\d{1,3}(?:\.\d{3})+$/,
  /^\d{1,4}([-.:])\d{1,2}(?:\1\d{1,4})?$/,
  /^\d{1,2}-(?:19|20)\d\d$/,
  new RegExp(`^(?:${MONTH}-?\\d{1,4}|\\d{1,2}-?${MONTH}(?:-?\\d{2,4})?)$`, 'i'),
  /^(?:true|false)$/i,
];

/** Scientific notation, added decimals or thousands separators. It excludes hexadecimal such as `12E45`, and IPv4 addresses. */
const FORMATTED_NUMBER =
  /^(?:\d[.,]\d{1,20}e[+-]?\d{1,3}|\de\+\d{1,3}|\d{7,30}[.,]00?|\d{1,3}(?:\.\d{3}){4,9})$/i;
const FRACTION_AND_EXPONENT = /^\d+e\+\d+$/i;

/** Whether opening and saving a CSV file in a spreadsheet can change the name. */
export function changesInSpreadsheet(name: string): boolean {
  return CONVERTED_FORMS.some((form) => form.test(name));
}

/** Returns a number such as `3,56938E+14`, whose decimal comma may have split it into two cells. */
export function formattedNumberIn(cell: string, nextCell = ''): string | undefined {
  const texts = FRACTION_AND_EXPONENT.test(nextCell) ? [cell, `${cell},${nextCell}`] : [cell];
  return texts.find((text) => FORMATTED_NUMBER.test(text));
}
