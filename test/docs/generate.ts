// `npm run docs`: rewrites the manual's reference tables and the configuration's JSON schema.
import { writeFileSync } from 'node:fs';
import { jsonSchemaText } from '../../src/config/json-schema.ts';
import { GENERATED_PAGES, renderPage } from './reference.ts';

for (const file of GENERATED_PAGES) writeFileSync(file, await renderPage(file));
writeFileSync('config/polylog.schema.json', jsonSchemaText());
