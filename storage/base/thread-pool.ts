// The size of libuv's thread pool, which runs file operations and password hashing.

export function threadPoolSize(): number {
  return Number(process.env['UV_THREADPOOL_SIZE']) || 4;
}
