// The colour theme follows the system until the user picks one.
import { Store } from './store.ts';

const STORAGE_KEY = 'polylog-theme';
const systemDark = matchMedia('(prefers-color-scheme: dark)');

export const theme = new Store('light');

function apply(name: string | null): void {
  const effective = name ?? (systemDark.matches ? 'dark' : 'light');
  document.documentElement.dataset['theme'] = effective;
  theme.set(effective);
}

/** Undefined if the browser blocks site data. */
function storage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

export function toggleTheme(): void {
  apply(theme.value === 'dark' ? 'light' : 'dark');
  storage()?.setItem(STORAGE_KEY, theme.value);
}

const applyStored = () => apply(storage()?.getItem(STORAGE_KEY) ?? null);
systemDark.addEventListener('change', applyStored);
applyStored();
