// Selects a sink's writer. Each is imported on first use, so that its client library costs nothing otherwise.
import type { SinkWriter, WriterContext } from './writer.ts';

export async function createWriter(context: WriterContext): Promise<SinkWriter> {
  const { target } = context.sink;
  switch (target.kind) {
    case 'http':
      return new (await import('./writers/http.ts')).HttpWriter(context, target);
    case 'postgres':
      return new (await import('./writers/postgres.ts')).PostgresWriter(context, target);
    case 'parquet': {
      const { ParquetWriter } = await import('./writers/parquet/writer.ts');
      return new ParquetWriter(context, target, await context.openStore(target));
    }
    case 'kafka':
      return new (await import('./writers/kafka.ts')).KafkaWriter(context, target);
  }
}
