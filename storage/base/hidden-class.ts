// V8 discards a hidden class if no instance is alive during a full collection, together with all code that was optimized
// for it. That happens to short-lived objects whenever the hub is quiet. `node --trace-deopt` reports it as "weak objects".

const instances: object[] = [];

/** Keeps `instance` alive for ever. Call it once for a class that the path of every message uses. */
export function retainHiddenClass(instance: object): void {
  instances.push(instance);
}
