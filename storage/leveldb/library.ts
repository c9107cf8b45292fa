// Loads classic-level, so that a platform without its native build gets a clear error.
import type { ClassicLevel } from 'classic-level';
import { NativeModuleError } from '../base/native-module.ts';

/** @throws NativeModuleError */
export async function loadClassicLevel(): Promise<typeof ClassicLevel> {
  try {
    return (await import('classic-level')).ClassicLevel;
  } catch (cause) {
    throw new NativeModuleError('classic-level', cause);
  }
}
