// Contract cases: the overview, consumers, record forms and the topic tree. They use the other areas' data.
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1';

export const monitoringArea: Area = {
  routes: {
    [`GET ${PATH}/overview`]: { valid: [`${PATH}/overview`], invalid: [] },
    [`GET ${PATH}/problems`]: { valid: [`${PATH}/problems`], invalid: [] },
    [`GET ${PATH}/history`]: {
      valid: [`${PATH}/history`, `${PATH}/history?minutes=1`],
      invalid: [rejected(`${PATH}/history?minutes=61`, 400, 'invalid_request', 'minutes')],
    },
    [`GET ${PATH}/consumers`]: {
      valid: [`${PATH}/consumers`, `${PATH}/consumers?protocol=mqtt&topic=none`],
      invalid: invalidPaging(`${PATH}/consumers`),
    },
    [`GET ${PATH}/consumers/{protocol}/{id}`]: {
      valid: [`${PATH}/consumers/mqtt/c`],
      invalid: [
        rejected(`${PATH}/consumers/mqtt/none`, 404, 'not_found', 'id'),
        rejected(`${PATH}/consumers/kafka/hidden`, 403, 'forbidden'),
      ],
    },
    [`GET ${PATH}/topics/{topic}/records/{partition}/{offset}/forms`]: {
      valid: [`${PATH}/topics/written/records/0/0/forms`],
      invalid: [rejected(`${PATH}/topics/hidden/records/0/0/forms`, 403, 'forbidden')],
    },
    [`GET ${PATH}/series`]: {
      valid: [
        `${PATH}/series?filter=%23&from=earliest`,
        { path: `${PATH}/series?filter=a&filter=b&field=c&format=csv`, type: 'text/csv' },
      ],
      invalid: [
        rejected(`${PATH}/series?filter=a&step=0`, 400, 'invalid_request', 'step'),
        rejected(`${PATH}/series?filter=a&kafkaTopic=missing`, 404, 'not_found', 'kafkaTopic'),
      ],
    },
    [`GET ${PATH}/mqtt/topics`]: {
      valid: [`${PATH}/mqtt/topics`, `${PATH}/mqtt/topics?parent=r`, `${PATH}/mqtt/topics?parent=`],
      invalid: [rejected(`${PATH}/mqtt/topics?parent=%23`, 400, 'invalid_request', 'parent')],
    },
  },
};
