// Generates the API table of docs/guides/kafka.md.
import type { Api } from '../../../protocols/kafka/api.ts';

export function renderApiTable(apis: readonly Api[]): string {
  const names = new Map(apis.map(({ key, name }) => [key, name]));
  const rows = [...names]
    .sort(([a], [b]) => a - b)
    .map(([key, name]) => {
      const versions = apis.filter((api) => api.key === key).map(versionRange);
      return `| ${key} | ${name} | ${versions.join(', ')} |`;
    });
  return ['| Key | API | Versions |', '|---|---|---|', ...rows].join('\n');
}

function versionRange({ min, max, isAdvertisedOnly }: Api): string {
  const range = min === max ? `${min}` : `${min}–${max}`;
  return isAdvertisedOnly ? `${range} (rejected)` : range;
}
