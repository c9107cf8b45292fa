import { Input, type InputProps, Select } from '../ui/controls.tsx';
import { QuantityInput } from '../ui/quantity.tsx';
import { kindOf, UNLIMITED } from './settings.ts';

export const POLICIES = { delete: 'Delete', compact: 'Compact', 'compact,delete': 'Compact and delete' };

/** The control for a topic config. Fill it with `toFieldText`, and read it with `toConfigValue`. */
export function SettingInput({ setting, ...input }: InputProps & { setting: string }) {
  const kind = kindOf(setting);
  if (kind !== undefined)
    return <QuantityInput kind={kind} words={[UNLIMITED]} note={`with a unit, or ${UNLIMITED}`} {...input} />;
  if (setting !== 'cleanup.policy') return <Input {...input} />;
  return <Select options={{ [input.value]: input.value, ...POLICIES, '': 'Keep everything' }} {...input} />;
}
