namespace GrainKeeper.Silo.Configuration;

/// <summary>ZooKeeper keys that are accepted but have no effect. In the order of docs/use/configuration.md.</summary>
/// <param name="ActualBehavior">The behaviour of this server, independent of the value.</param>
/// <param name="Alternative">What an operator can do instead.</param>
/// <param name="Keys">The keys, including equivalent Java system properties.</param>
internal sealed record IgnoredZooKeeperKeys(string ActualBehavior, string Alternative, params IReadOnlyList<string> Keys)
{
    private const string Nothing = "no action needed";

    /// <summary>Keys that concern clients.</summary>
    public static readonly IReadOnlyList<IgnoredZooKeeperKeys> OfClients =
    [
        new("all sessions are global", Nothing, "localSessionsEnabled", "localSessionsUpgradingEnabled"),
        new("connections are limited by number, not rate", "set maxClientCnxns and maxCnxns",
            "connectionMaxTokens", "connectionTokenFillTime", "connectionTokenFillCount", "connectionFreezeTime", "connectionDropIncrease", "connectionDropDecrease", "connectionDecreaseRatio",
            "connection_throttle_tokens", "connection_throttle_fill_time", "connection_throttle_fill_count", "connection_throttle_freeze_time", "connection_throttle_drop_increase",
            "connection_throttle_drop_decrease", "connection_throttle_decrease_ratio", "connection_throttle_weight_enabled", "connection_throttle_global_session_weight",
            "connection_throttle_local_session_weight", "connection_throttle_renew_session_weight"),
        new("at most 5,000 connections can lack a session", "set maxClientCnxns and maxCnxns",
            "outstandingHandshake.limit", "netty.server.outstandingHandshake.limit", "netty.server.earlyDropSecureConnectionHandshakes"),
        new("a server stops reading at globalOutstandingLimit requests", "set requestThrottleLimit and throttledOpWaitTime",
            "requestThrottleStallTime", "requestThrottleDropStale", "requestStaleLatencyCheck", "requestStaleConnectionCheck",
            "request_throttle_max_requests", "request_throttle_stall_time", "request_throttle_drop_stale", "request_stale_latency_check", "request_stale_connection_check",
            "request_throttler.shutdownTimeout", "throttled_op_wait_time"),
        new("the memory of all clients is limited", "set clientMemory", "largeRequestMaxBytes", "largeRequestThreshold"),
        new("jute.maxbuffer limits only clients' data", Nothing, "jute.maxbuffer.extrasize"),
        new("servers do not read from clients that ignore responses", Nothing, "advancedFlowControlEnabled", "netty.advancedFlowControl.enabled"),
        new("all ports use one implementation", "for TLS, set secureClientPort", "serverCnxnFactory", "nio.numSelectorThreads", "nio.numWorkerThreads"),
        new("the backlog is 512 connections", "net.core.somaxconn also limits it", "clientPortListenBacklog"),
        new("TCP keep-alive is always on", Nothing, "clientTcpKeepAlive"),
        new("TLS has its own port", "set both clientPort and secureClientPort", "client.portUnification"),
        new("the leader checks ACLs in transaction order", Nothing, "enableEagerACLCheck"),
        new("responses are not cached", Nothing, "maxResponseCacheSize", "maxGetChildrenResponseCacheSize"),
        new("watches are removed with their connection", Nothing,
            "watchManagerName", "watcherCleanThreadsNum", "watcherCleanThreshold", "watcherCleanIntervalInSeconds", "maxInProcessingDeadWatchers", "bitHashCacheSize"),
        new("containers that never had children are kept", "delete them", "znode.container.maxNeverUsedIntervalMs"),
        new("TTL nodes have the format of ZooKeeper 3.5.4+", "create older ones again", "emulate353TTLNodes"),
        new("no client is rejected, as in ZooKeeper", "to reject unauthenticated clients, set sessionRequireClientSASLAuth=true", "requireClientAuthScheme"),
        new("the schemes are world, ip, digest, x509 and sasl", "use one of these", "authProvider", "authProvider.1", "authProvider.sasl", "ssl.authProvider"),
        new("only kerberos.removeHostFromPrincipal and kerberos.removeRealmFromPrincipal map principals", "use full principals in ACLs", "security.auth_to_local"),
        new("the file is read only at startup", "restart the servers after changes", "jaasLoginRenew"),
        new("the scheme ensemble is not supported", "separate ensembles by ports or firewalls", "ensembleAuthName"),
        new("the scheme digest is always enabled", "avoid digest identities in ACLs", "DigestAuthenticationProvider.enabled"),
        new("digests use SHA-1", "create ACLs and superDigest again with SHA-1", "DigestAuthenticationProvider.digestAlg"),
        new("the log category is GrainKeeper.Audit", "configure that category", "audit.impl.class"),
        new("PEM, PKCS#12 and JKS are detected", "convert other stores: keytool -importkeystore -deststoretype pkcs12",
            "ssl.keyStore.type", "ssl.trustStore.type", "ssl.quorum.keyStore.type", "ssl.quorum.trustStore.type",
            "ssl.client.keyStore.type", "ssl.server.trustStore.type", "ssl.quorum.client.keyStore.type",
            "ssl.quorum.server.trustStore.type"),
        new("OpenSSL determines the versions", "set ssl.ciphersuites, or MinProtocol in openssl.cnf",
            "ssl.protocol", "ssl.enabledProtocols", "ssl.context.supplier.class", "ssl.sslProvider",
            "ssl.quorum.protocol", "ssl.quorum.enabledProtocols", "ssl.quorum.context.supplier.class", "fips-mode"),
        new("clients' host names are not checked", "use subjects in x509 ACLs",
            "ssl.hostnameVerification", "ssl.clientHostnameVerification", "ssl.allowReverseDnsLookup", "ssl.quorum.allowReverseDnsLookup"),
        new("OCSP is not used", "set ssl.crl and ssl.quorum.crl", "ssl.ocsp", "ssl.quorum.ocsp"),
        new("another key limits the handshake", "set nio.sessionlessCnxnTimeout", "ssl.handshakeDetectionTimeoutMillis", "ssl.quorum.handshakeDetectionTimeoutMillis"),
        new("new connections use changed certificates", "no action needed", "client.certReload", "sslQuorumReloadCertFiles"),
    ];

    /// <summary>Keys that concern the servers' internals.</summary>
    public static readonly IReadOnlyList<IgnoredZooKeeperKeys> OfServers =
    [
        new("servers do not use SASL", "use secretFile and sslQuorum",
            "quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl", "quorum.auth.kerberos.servicePrincipal",
            "quorum.auth.server.loginContext", "quorum.auth.learner.loginContext", "kerberos.canonicalizeHostNames"),
        new("TLS between servers is always mutual", Nothing, "ssl.quorum.clientAuth"),
        new("only the dialled server's name is checked", "set ssl.quorum.hostnameVerification", "ssl.quorum.clientHostnameVerification"),
        new("either all silo ports use TLS or none", "stop all servers, set sslQuorum everywhere, and start them", "portUnification"),
        new("transactions are always flushed before they are acknowledged", Nothing, "forceSync"),
        new("a flush includes all pending transactions, without delay", Nothing, "flushDelay", "maxWriteQueuePollTime", "maxBatchSize"),
        new("log files have a fixed size", "set log.segmentBytes and snapCount", "preAllocSize", "snapSizeLimitInKb", "txnLogSizeLimitInKb", "snapshotSizeFactor"),
        new("snapshots are not compressed; an empty directory means a new server", Nothing, "snapshot.compression.method", "snapshot.trust.empty"),
        new("observers also write logs and snapshots", Nothing, "syncEnabled", "observer.syncEnabled"),
        new("see the metric fsynctime", Nothing, "fsync.warningthresholdms"),
        new("this is not configurable", Nothing, "initialConfig", "version"),
        new("the configuration file has the server list", "see docs/use/operations.md#change-servers",
            "standaloneEnabled"),
        new("a server line has one address", "use one that moves with the server", "multiAddress.enabled", "multiAddress.reachabilityCheckEnabled", "multiAddress.reachabilityCheckTimeoutMs"),
        new("two servers serve only while both run", "use three servers", "oraclePath"),
        new("the leader also serves clients", "omit it from connect strings", "leaderServes"),
        new("servers use other timeouts", "set syncTimeout and initTimeout",
            "cnxTimeout", "quorumCnxnTimeoutMs", "quorum.cnxn.threads.size", "maxTimeToWaitForEpoch", "leader.maxTimeToWaitForEpoch", "connectToLearnerMasterLimit", "leaderConnectDelayDuringRetryMs", "electionPortBindRetry", "tcpKeepAlive"),
        new("observers connect directly to the leader", Nothing, "observerMasterPort", "observer.reconnectDelayMs", "observer.election.DelayMs", "follower.skipLearnerRequestToNextProcessor"),
        new("built in, or not applicable", Nothing,
            "commitProcessor.numWorkerThreads", "commitProcessor.maxReadBatchSize", "commitProcessor.maxCommitBatchSize", "learner.closeSocketAsync", "leader.closeSocketAsync", "learner.asyncSending",
            "forward_learner_requests_to_commit_processor_disabled", "maxConcurrentSnapSyncs", "maxConcurrentDiffSyncs", "leader.maxConcurrentSnapSyncs", "leader.maxConcurrentDiffSyncs",
            "messageTracker.BufferSize", "messageTracker.Enabled", "serializeLastProcessedZxid.enabled", "closeSessionTxn.enabled", "forceSnapshotSync", "leader.ackLoggingFrequency",
            "leader.nodelay", "follower.nodelay", "observerMaster.sizeLimit", "commitProcessor.shutdownTimeout", "nio.shutdownTimeout", "nio.directBufferBytes", "intBufferStartingSizeBytes"),
        new("the admin port uses HTTP/1.1 and the connection's address", Nothing, "admin.httpVersion", "IPAuthenticationProvider.usexforwardedfor"),
        new("docs/use/monitoring.md lists the metrics", Nothing,
            "metricsProvider.exportJvmInfo", "metricsProvider.numWorkerThreads", "metricsProvider.maxQueueSize",
            "metricsProvider.workerShutdownTimeoutMs", "pathStats.enabled", "pathStats.slotCapacity", "pathStats.slotDuration", "pathStats.maxDepth", "pathStats.sampleRate", "pathStats.initialDelay",
            "pathStats.delay", "pathStats.topPathMax", "jvm.pause.monitor", "jvm.pause.sleep.time.ms", "jvm.pause.info-threshold.ms", "jvm.pause.warn-threshold.ms"),
    ];

    /// <summary>All keys without effect.</summary>
    public static IEnumerable<IgnoredZooKeeperKeys> All => OfClients.Concat(OfServers);
}
