// Gives every fast-check property the same inputs in each run. POLYLOG_PROPERTY_SEED selects other inputs.
import * as fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['POLYLOG_PROPERTY_SEED'] ?? 1) });
