// Makes the buffer pools overwrite what is released to them, in the processes that a suite starts afterwards.
process.env['POLYLOG_TEST_OVERWRITE'] ??= '1';
