# The types for users, as docs/use/install.md#api-reference describes them. The first matching rule applies.
apiRules:
- exclude: { uidRegex: '^System\.Object', type: Member }
- include: { uidRegex: '^(GrainKeeper\.(Client|Orleans|Testing)|Aspire\.Hosting)\b' }
- include: { uidRegex: '^GrainKeeper\.Silo\.Hosting\.(GrainKeeperServer(Hosting|Settings)|FatalErrorAction)\b' }
- include: { uidRegex: '^GrainKeeper\.Silo\.Admin\.(GrainKeeperPages|ServerHealthChecks)\b' }
- include: { uidRegex: '^GrainKeeper\.Grains\.Transactions\.Participants\b' }
- include: { uidRegex: '^GrainKeeper\.Grains\.Placement\.(PlacedAtLeaderAttribute|NullGrainDirectory)\b' }
- include: { uidRegex: '^GrainKeeper\.Contracts\.(TreeName|Servers\.Server(Description|Phase|Role|Status))\b' }
- include: { uidRegex: '^GrainKeeper\.Contracts\.Transactions\.(ITransactionParticipant|PreparedInDatabase)\b' }
- include: { uidRegex: '^GrainKeeper\.Contracts\.Transactions\.(IParticipantGrain|ParticipantKindAttribute)\b' }
- include: { uidRegex: '^GrainKeeper\.Contracts\.Transactions\.(Transaction(Line|No|Summary)|TreeStanding)\b' }
- include: { uidRegex: '^GrainKeeper\.Core\.AtomicCommit\.(CommitProtocol|Decision)\b' }
- include: { uidRegex: '^GrainKeeper\.Core\.AtomicCommit\.Sql\.Sql(Isolation|Statement|Value)\b' }
- include: { uidRegex: '^GrainKeeper\.Core\.Jute\.(CreateMode|ErrorCode|OpCode|Stat)\b' }
- include: { uidRegex: '^GrainKeeper\.Core\.Tree\.(AclEntry|AclList|NodeKind|Permissions)\b' }
- include: { uidRegex: '^GrainKeeper\.Core\.Watches\.(WatchEventType|WatcherType)\b' }
- exclude: { uidRegex: '^(GrainKeeper|OrleansCodeGen)\b', type: Type }
