// The least role that may call each operation of the OpenAPI document. A new route must be added here.
export const ROUTE_ROLES: Readonly<Record<string, string>> = {
  anyone: 'getLiveness getReadiness getSession logIn logOut',
  user: `getOpenApi listTopics listValidatedTopics getTopic getTopicOffsets readRecords getRecord tailRecords appendRecords
    getGroupOffsets resetGroupOffsets publishMqttMessage listRetainedMessages listMqttLastValues getRecordForms
    getSeries sendCommand getCommand countCommandRecipients`,
  viewer: `getReassignments getInfo getClusterStatus listListeners getMetrics getDetailedMetrics getConfig listLoggers getLogger listSegments
    previewRetention getBatchPosition listGroups getGroup listTransactions getTransaction listMqttClients getMqttClient
    listQueues getQueue getQueueSettings listQueueGivenUp listQueueDeadLetters listMqttDevices getMqttDevice listMqttDeviceMessages
    listMqttSessions getMqttSession listMqttSubscriptions listMqttBridges listMappings resolveMapping getOverview listProblems getHistory
    listPartitionReplicas getScrub getBackups getClock listVolumes getTopicVolumes listConsumers getConsumer listMqttTopics listSinks listSinkGivenUp
    getDelayQueue listDelayedMessages getDelayedMessage listGroupCommands`,
  operator: `setLogger createTopic alterTopic deleteTopic addPartitions deleteRecordsBefore deleteGroup
    deleteQueue alterQueueSettings redriveQueue dismissQueueGivenUp redriveSink dismissSinkGivenUp
    dismissQueueRecords redriveQueueRecords redriveSinkRecords dismissSinkRecords dismissMqttBridgeLosses pauseSink resumeSink
    deleteGroupOffsets abortTransaction disconnectMqttClient endMqttSession cancelMqttDeviceMessages clearRetainedMessages testSink flushSink resetMqttBridge resetSink releaseSink deleteSink cancelDelayedMessage`,
  admin: `createBackup createRestorePoint acceptClock checkConfig reloadConfig listUsers createUser getUser alterUser previewUserDeletion deleteUser listTokens createToken
    deleteToken listAccessRules addAccessRules deleteAccessRule testAccess listQuotas setQuota deleteQuota
    listDeviceLogins getDeviceLoginSettings addDevices checkDevicePasswords changeDevicePasswords markDevices removeDevices unblockDevices readmitDevices
    eraseDevices listDeviceErasures assignDevices confirmDeviceAssignments
    drainNode undrainNode removeNode upgradeCluster movePartitions moveToVolume rebalancePartitions electPreferredLeaders recoverPartition`,
};
