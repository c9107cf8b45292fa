// Every request that an import sends after its login. None changes the source.
import { ApiVersionsRequest, ApiVersionsResponse } from '../../protocols/kafka/messages/api-versions.ts';
import { DescribeAclsRequest, DescribeAclsResponse } from '../../protocols/kafka/messages/describe-acls.ts';
import {
  DescribeClientQuotasRequest,
  DescribeClientQuotasResponse,
} from '../../protocols/kafka/messages/describe-client-quotas.ts';
import {
  DescribeConfigsRequest,
  DescribeConfigsResponse,
} from '../../protocols/kafka/messages/describe-configs.ts';
import {
  DescribeUserScramCredentialsRequest,
  DescribeUserScramCredentialsResponse,
} from '../../protocols/kafka/messages/describe-user-scram-credentials.ts';
import { FetchRequest, FetchResponse } from '../../protocols/kafka/messages/fetch.ts';
import { ListGroupsRequest, ListGroupsResponse } from '../../protocols/kafka/messages/list-groups.ts';
import { ListOffsetsRequest, ListOffsetsResponse } from '../../protocols/kafka/messages/list-offsets.ts';
import { MetadataRequest, MetadataResponse } from '../../protocols/kafka/messages/metadata.ts';
import { OffsetFetchRequest, OffsetFetchResponse } from '../../protocols/kafka/messages/offset-fetch.ts';

export const API_VERSIONS = {
  key: 18,
  version: 0,
  request: ApiVersionsRequest,
  response: ApiVersionsResponse,
};
export const DESCRIBE_ACLS = {
  key: 29,
  version: 1,
  request: DescribeAclsRequest,
  response: DescribeAclsResponse,
};
export const DESCRIBE_CLIENT_QUOTAS = {
  key: 48,
  version: 0,
  request: DescribeClientQuotasRequest,
  response: DescribeClientQuotasResponse,
};
export const DESCRIBE_CONFIGS = {
  key: 32,
  version: 2,
  request: DescribeConfigsRequest,
  response: DescribeConfigsResponse,
};
export const DESCRIBE_USER_SCRAM_CREDENTIALS = {
  key: 50,
  version: 0,
  request: DescribeUserScramCredentialsRequest,
  response: DescribeUserScramCredentialsResponse,
};
export const FETCH = { key: 1, version: 11, request: FetchRequest, response: FetchResponse };
export const LIST_GROUPS = { key: 16, version: 4, request: ListGroupsRequest, response: ListGroupsResponse };
export const LIST_OFFSETS = {
  key: 2,
  version: 5,
  request: ListOffsetsRequest,
  response: ListOffsetsResponse,
};
export const METADATA = { key: 3, version: 8, request: MetadataRequest, response: MetadataResponse };
export const OFFSET_FETCH = {
  key: 9,
  version: 7,
  request: OffsetFetchRequest,
  response: OffsetFetchResponse,
};

export const ISOLATION = { readUncommitted: 0, readCommitted: 1 } as const;
