// Parses the request headers of a configuration file.

/** Returns undefined unless the text is `Name: value` in printable ASCII. */
export function parseHeader(header: string): [name: string, value: string] | undefined {
  const match = /^([\w!#$%&'*+.^`|~-]+):([ -~]*)$/.exec(header);
  return match === null ? undefined : [match[1]!, match[2]!.trim()];
}
