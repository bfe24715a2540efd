using System.Collections.Concurrent;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Migration;

/// <summary>
/// Executes the administrator's requests for a migration from ZooKeeper, and distributes the resulting decisions. Each decision is first made durable on one server. The
/// servers then exchange their records until all have the newest one. They repeat the exchange throughout the migration, because a server may have been down.
/// </summary>
internal sealed class MigrationManager(
    MigrationStore store,
    LeaderProxyFactory proxies,
    TreeManager manager,
    TreeHosts trees,
    LocalServer local,
    EnsembleDirectory ensemble,
    GrainKeeperServerOptions options,
    DelegatedCredentialsSigner signer,
    IPeerLiveness liveness,
    IGrainFactory grains,
    ILogger<MigrationManager> logger,
    IQuorumTls? tls = null) : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    /// <summary>Every tree has these nodes: <c>/</c>, <c>/zookeeper</c> and three below it.</summary>
    private const int SystemNodes = 5;

    /// <summary>The number of timer ticks between two exchanges when no migration is in progress.</summary>
    private const int TicksOfQuietEnsemble = 30;

    /// <summary>The time in ms that ZooKeeper and the new servers need for a reconfiguration, including a margin.</summary>
    private const int CommitTime = 250;

    /// <summary>The time in ms that a healthy ensemble may need until it serves.</summary>
    private const int ElectionTime = 5_000;

    private const int MaxPingInterval = 10_000;
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(3);
    private readonly SemaphoreSlim _gate = new(1);
    private readonly CancellationTokenSource _stopping = new();
    private readonly ConcurrentDictionary<ServerId, bool> _peers = new();
    private ITimer? _timer;
    private int _ticks;

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer) => observer.Subscribe(nameof(MigrationManager), ServiceLifecycleStage.Active, StartAsync, StopAsync);

    /// <inheritdoc/>
    public void Dispose()
    {
        _timer?.Dispose();
        _stopping.Dispose();
        _gate.Dispose();
    }

    /// <summary>Carries out a request of the administrator.</summary>
    public async Task<MigrationStatus> HandleAsync(MigrationRequest request)
    {
        string refusal;
        try
        {
            refusal = request.Action switch
            {
                MigrationAction.None => string.Empty,
                MigrationAction.Follow => await FollowAsync(request),
                MigrationAction.Join => await JoinAsync(),
                MigrationAction.Finish => await FinishAsync(new Zxid(request.LastZxid)),
                MigrationAction.Cancel => await CancelAsync(),
                _ => "this version does not know the request",
            };
        }
        catch (Exception e) when (e is IOException or FormatException)
        {
            refusal = e.Message;
        }

        return await GetStatusAsync() with { Refusal = refusal };
    }

    /// <summary>Adopts the record of another server if it is newer.</summary>
    /// <returns>This server's record; null if it has none.</returns>
    public async Task<byte[]?> ExchangeAsync(byte[]? theirs)
    {
        if (theirs is { Length: > 0 })
        {
            await AdoptFromPeerAsync(theirs);
        }

        return store.Record?.Encode();
    }

    private Task StartAsync(CancellationToken cancellationToken)
    {
        proxies.Created = Subscribe;
        liveness.PeerUp += OnPeerUp;
        _timer = new SideTask("The check of the migration", logger).Repeat(Supervise, (int)Interval.TotalMilliseconds);
        return Task.CompletedTask;
    }

    private async Task StopAsync(CancellationToken cancellationToken)
    {
        liveness.PeerUp -= OnPeerUp;
        _timer?.Dispose();
        await _stopping.CancelAsync();
    }

    private void Subscribe(LeaderProxyHost proxy)
    {
        proxy.SwitchCommitted += _ => Repeat(() => AdoptAsync(r => r?.Complete()));
        proxy.CopyFailed += () => Repeat(() => CopyAgainAsync(proxy));
        proxy.Ended += () => Repeat(() => AdoptAsync(r => r?.End()));
    }

    /// <summary>Applies a decision, and retries until it succeeds, because the event that requires it is raised only once. It can fail if the disk is full, for example.</summary>
    private async void Repeat(Func<Task> decide)
    {
        var stopping = _stopping.Token;
        while (!stopping.IsCancellationRequested)
        {
            try
            {
                await decide();
                return;
            }
            catch (Exception e)
            {
                if (!stopping.IsCancellationRequested)
                {
                    logger.LogError(e, "A decision about the migration from ZooKeeper is not carried out on this server yet");
                }

                await Task.Delay(Interval, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async Task<string> FollowAsync(MigrationRequest request)
    {
        if (store.Record is { IsActive: true } present)
        {
            return await FollowAgainAsync(present, request);
        }

        if (request.Source.Length is 0 or > MigrationRequest.MaxServers)
        {
            return $"name 1 to {MigrationRequest.MaxServers} servers of ZooKeeper by their client ports, for example zk1:2181,zk2:2181";
        }

        if (MigrationRules.FindFollowObstacle(trees.Standby.Role, ensemble.Quorum) is { } conflict)
        {
            return conflict;
        }

        Array.ForEach(request.Source, address => ZooKeeperConnector.Split(address));
        var before = store.Record;
        var draft = new MigrationRecord
        {
            Copy = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(),
            Source = request.Source,
            UsesTls = request.UsesTls,
            User = request.User,
            Password = request.Password,
        };
        var servers = await new ZooKeeperConnector(draft, tls).ReadServersAsync(_stopping.Token);
        if (servers.Ids.Count == 0)
        {
            return "ZooKeeper's server list is empty: a standalone server cannot be followed. Import its files instead";
        }

        var clients = servers.Clients.Select(a => ZooKeeperConnector.Join(a.Host, a.Port));
        draft = draft with
        {
            Source = [.. request.Source.Union(clients, StringComparer.Ordinal)],
            ElectionAddresses = [.. servers.Election.Select(a => ZooKeeperConnector.Join(a.Host, a.Port))],
            QuorumAddresses = [.. servers.Quorum.Select(a => ZooKeeperConnector.Join(a.Host, a.Port))],
            SourceEpoch = servers.Epoch.Value,
        };
        var accepted = trees.Find(TreeName.Root)?.Replica?.Latest?.Status.AcceptedEpoch ?? Epoch.None;
        var (record, refusal) = MigrationRules.Begin(draft, before, ensemble.Quorum, servers.FreeIds(), accepted);

        // These checks come last, because clients may write, and a pair may begin, until then.
        refusal ??= await FindObstacleAsync(request.Replace)
            ?? MigrationRules.FindFollowObstacle(trees.Standby.Role, ensemble.Quorum);
        await AdoptAsync(r => refusal is null && r?.Number == before?.Number ? record : null);
        return refusal ?? string.Empty;
    }

    /// <summary>Handles a repeated request to follow: updates the credentials, and turns servers that have joined ZooKeeper's ensemble into observers again.</summary>
    private async Task<string> FollowAgainAsync(MigrationRecord present, MigrationRequest request)
    {
        var hasCredentials = request.UsesTls || request.User.Length > 0;
        if (MigrationRules.FindRepeatObstacle(present, request.Source, hasCredentials, ensemble.Quorum) is { } refusal)
        {
            return refusal;
        }

        // If some of the new servers are down, LeaveAsync cannot confirm that they have left, and ZooKeeper may still rely on their copies.
        var left = present.HasJoined ? await LeaveAsync(present) : null;
        if (left is { IsSourceStalled: true, Obstacle: { } obstacle })
        {
            return obstacle;
        }

        await AdoptAsync(r => r?.FollowAgain(
            left is { Obstacle: null },
            hasCredentials ? (request.UsesTls, request.User, request.Password) : null));
        return string.Empty;
    }

    /// <summary>Returns why the root tree cannot be replaced, and the remedy; null if it can be replaced.</summary>
    private async Task<string?> FindObstacleAsync(bool replaces)
    {
        if (trees.Names.Length > 1)
        {
            return $"this ensemble has other trees than the root tree ({string.Join(", ", trees.Names.Where(t => t != TreeName.Root).Take(3))}): use a new ensemble, or delete them";
        }

        // Wait for a leader, because the servers elect one after a start or a cancellation.
        for (var end = Environment.TickCount64 + ElectionTime; trees.Find(TreeName.Root)?.Replica?.Latest?.Status.Serving != true && Environment.TickCount64 < end;)
        {
            await Task.Delay(100, _stopping.Token);
        }

        var isCurrent = await CatchUpAsync();
        if (trees.Find(TreeName.Root)?.Replica is not { } root || await root.InspectAsync(core => Tuple.Create(core.Status, core.UnfinishedTransactionCount)) is not var (status, unfinished))
        {
            return "the root tree is not loaded on this server: try again later";
        }

        // The tree of a server that does not serve may be empty or out of date.
        return !status.Serving ? $"this ensemble does not serve at server {local.Id}, so it is unknown what would be replaced: start all servers, and repeat the command"
            : !isCurrent ? $"server {local.Id} is behind a majority, or cannot reach one: repeat the command"
            : unfinished > 0 ? "transactions are unfinished in this ensemble: 'gk tx list' shows them"
            : !replaces && (status.Nodes > SystemNodes || status.Sessions > 0)
                ? $"this ensemble has {status.Nodes - SystemNodes} nodes and {status.Sessions} sessions of its own: add --replace to replace them"
            : null;
    }

    /// <returns>Whether this server has applied all that was committed before the call.</returns>
    private async Task<bool> CatchUpAsync()
    {
        var statuses = await Task.WhenAll(ensemble.Quorum.Participants.Select(GetStatusOfAsync));
        var ends = statuses.OfType<(ServerId Server, long Last, int Epoch)>().Select(s => (s.Server, s.Last));
        for (var end = Environment.TickCount64 + ElectionTime; Environment.TickCount64 < end;)
        {
            if (trees.Find(TreeName.Root)?.Replica is not { } root
                || await root.InspectAsync(core => core.Status) is not { Serving: true } status)
            {
                return false;
            }

            if (MigrationRules.IsCurrent(status.LastApplied, ends, ensemble.Quorum))
            {
                return true;
            }

            await Task.Delay(100, _stopping.Token);
        }

        return false;
    }

    private async Task<string> JoinAsync()
    {
        var phase = manager.FindOutsideLeader()?.Status.Phase;
        if (MigrationRules.FindJoinObstacle(store.Record, phase, ensemble.Quorum) is { } obstacle)
        {
            return obstacle;
        }

        await AdoptAsync(r => r?.Join());
        return string.Empty;
    }

    private async Task<string> FinishAsync(Zxid last)
    {
        // Exchange the records first, because another server may have cancelled the migration.
        await ExchangeWithVotersAsync();
        if (store.Record is { State: MigrationStage.Completed })
        {
            return string.Empty;
        }

        if (store.Record is not { IsActive: true } record)
        {
            return "this ensemble does not follow ZooKeeper";
        }

        if (await new ZooKeeperConnector(record, tls).FindRunningServerAsync(_stopping.Token) is { } running)
        {
            return $"ZooKeeper's server at {running} still accepts connections: stop all its servers first";
        }

        var statuses = await Task.WhenAll(ensemble.Quorum.Participants.Select(GetStatusOfAsync));
        var known = statuses.OfType<(ServerId Server, long Last, int Epoch)>();
        if (MigrationRules.FindFinishObstacle(last, known, ensemble.Quorum) is { } obstacle)
        {
            return obstacle;
        }

        await AdoptAsync(r => r?.Complete());
        return string.Empty;
    }

    private async Task<(ServerId Server, long Last, int Epoch)?> GetStatusOfAsync(ServerId server)
    {
        try
        {
            var status = await grains.GetGrain<Contracts.Trees.IZNodeTreeGrain>(ServerGrainKey.Format(TreeName.Root, server)).GetStatus().WaitAsync(CallTimeout, _stopping.Token);
            return (server, status.LastZxid, status.CurrentEpoch);
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            return null;
        }
    }

    private async Task<string> CancelAsync()
    {
        if (store.Record is { State: MigrationStage.Completed })
        {
            return "the migration is complete: 'gk migrate back' returns to ZooKeeper";
        }

        if (store.Record is { IsActive: true, HasJoined: true } record
            && await LeaveAsync(record) is { Obstacle: { } obstacle })
        {
            return obstacle;
        }

        await AdoptAsync(r => r?.Cancel());
        return store.Record is { State: not MigrationStage.None }
            ? "another request has changed the state: see 'gk migrate status'"
            : string.Empty;
    }

    /// <summary>Runs a <see cref="LeaveProcedure"/> to its end.</summary>
    private async Task<LeaveProcedure> LeaveAsync(MigrationRecord record)
    {
        var procedure = new LeaveProcedure();
        while (procedure.Step != LeaveStep.End)
        {
            if (procedure.Step == LeaveStep.Observe)
            {
                await AdoptAsync(r => r?.Observe());
            }

            procedure.Next(procedure.Step switch
            {
                LeaveStep.CheckCommits => await IsCommittingAsync(record),
                LeaveStep.InformQuorum => ensemble.Quorum.IsQuorum(await ExchangeWithVotersAsync()),
                _ => true,
            });
        }

        return procedure;
    }

    /// <summary>Whether ZooKeeper has committed all its proposals, and none of them was the reconfiguration that ends its ensemble.</summary>
    private async Task<bool> IsCommittingAsync(MigrationRecord record)
    {
        try
        {
            var servers = await new ZooKeeperConnector(record, tls).ReadServersAsync(_stopping.Token, afterProposals: true);
            return servers.Ids.Any(id => !record.SourceIds.ContainsValue(id));
        }
        catch (IOException e)
        {
            logger.LogInformation("ZooKeeper commits no transactions: {Reason}", e.Message);
            return false;
        }
    }

    /// <summary>Exchanges the record with all voting servers.</summary>
    /// <returns>The servers that observe ZooKeeper or do not follow it.</returns>
    private async Task<IReadOnlyCollection<ServerId>> ExchangeWithVotersAsync()
    {
        var records = await Task.WhenAll(ensemble.Quorum.Participants.Where(p => p != options.Self).Select(async p => (Server: p, Record: store.Record is { } own ? await SendAsync(p, own.Encode()) : null)));
        return [.. records.Append((Server: options.Self, store.Record))
            .Where(r => r.Record is { State: not MigrationStage.Joined }).Select(r => r.Server)];
    }

    /// <summary>Adopts the record of another server if it is newer, and returns it.</summary>
    private async Task<MigrationRecord> AdoptFromPeerAsync(byte[] encoded)
    {
        var record = MigrationRecord.Decode(encoded);
        await AdoptAsync(_ => record, isOwn: false);
        return record;
    }

    /// <summary>Stores a newer record, and applies it to the root tree.</summary>
    /// <param name="decide">Returns the new record; null if the current record does not allow the change.</param>
    /// <param name="isOwn">Whether this server has made the decision, and so must send it to the others at once.</param>
    private async Task AdoptAsync(Func<MigrationRecord?, MigrationRecord?> decide, bool isOwn = true)
    {
        await _gate.WaitAsync(_stopping.Token);
        try
        {
            if (decide(store.Record)?.AdoptAt(store.Record, local.Id, isOwn) is not { } record)
            {
                return;
            }

            var isOther = record.Root != store.Root;
            if (!record.HasEnded)
            {
                var state = record.State == MigrationStage.None ? "cancelled" : record.State.ToString();
                logger.LogWarning("Migration from ZooKeeper: {State}, decision {Number}", state, record.Number);
            }

            store.Save(record);
            if (isOther)
            {
                await manager.RestartRootAsync();
                store.RemoveUnused();
            }
            else if (!record.HasEnded && manager.FindOutsideLeader() is { } leader)
            {
                await leader.ContinueAsync(record);
            }
        }
        finally
        {
            _gate.Release();
        }

        if (isOwn)
        {
            Distribute();
        }
    }

    private async Task CopyAgainAsync(LeaderProxyHost failed)
    {
        await _gate.WaitAsync(_stopping.Token);
        try
        {
            // If the proxy differs, another tree has already replaced the failed copy.
            if (manager.FindOutsideLeader() == failed)
            {
                await manager.RestartRootAsync(store.DiscardCopy);
            }
        }
        finally
        {
            _gate.Release();
        }
    }

    private void OnPeerUp(PeerLivenessChange change)
    {
        _peers.TryAdd(change.Peer, true);
        Distribute();
    }

    private void Supervise()
    {
        if (trees.Find(TreeName.Root) is { Replica.Damage: { } damage, Context.OutsideLeader: { } leader })
        {
            leader.TryDiscardCopy(damage);
        }

        // After a migration, exchanges can be rare: only a server that has lost its disk lacks the record.
        if (store.Record is { IsActive: true } || _ticks++ % TicksOfQuietEnsemble == 0)
        {
            Distribute();
        }
    }

    private void Distribute()
    {
        if (store.Record is { } record)
        {
            // Servers that will be added to the ensemble need the record, too: otherwise they have another root tree, and cannot synchronize.
            var bytes = record.Encode();
            foreach (var peer in ensemble.Quorum.Members.Select(m => m.Id).Union(_peers.Keys).Where(p => p != options.Self && liveness.IsUp(p)))
            {
                _ = SendAsync(peer, bytes);
            }
        }
    }

    /// <returns>The record of the other server; null if it does not answer.</returns>
    private async Task<MigrationRecord?> SendAsync(ServerId peer, byte[] record)
    {
        try
        {
            var monitor = grains.GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, peer));
            if (await monitor.ExchangeMigration(signer.Create(peer, Credentials.Server), record).WaitAsync(CallTimeout, _stopping.Token) is { } theirs)
            {
                return await AdoptFromPeerAsync(theirs);
            }
        }
        catch (Exception e)
        {
            // The server is starting or down: it learns the decision with the next attempt.
            logger.LogDebug("Server {Peer} did not accept the state of the migration: {Reason}", peer, e.Message);
        }

        return null;
    }

    /// <summary>Returns how many ms to wait before a reconfiguration, so that it is committed just before ZooKeeper's leader sends its next ping.</summary>
    private static int TimeToReconfig(LeaderProxyStatus progress, long now) =>
        progress.PingInterval is > 0 and <= MaxPingInterval && progress.LastPing - CommitTime - now is var time
            ? (int)(((time % progress.PingInterval) + progress.PingInterval) % progress.PingInterval)
            : 0;

    private async Task<MigrationStatus> GetStatusAsync()
    {
        var status = new MigrationStatus
        {
            Server = local.Id.Value,
            ClientPort = options.Servers.FirstOrDefault(s => s.Id == local.Id.Value)?.ClientPort ?? 0,
            MaxSessionTimeout = options.Replica.MaxSessionTimeout ?? options.Replica.TickTime * 20,
        };
        if (store.Record is not { State: not MigrationStage.None } record)
        {
            return status;
        }

        var tree = trees.Find(TreeName.Root);
        var core = tree?.Replica is { } replica ? await replica.InspectAsync(c => c.Status) : null;
        status = status with
        {
            State = record.State == MigrationStage.Completed ? MigrationState.Completed : MigrationState.Connecting,
            Source = record.Source,
            SourceId = record.SourceIds.GetValueOrDefault(local.Id.Value),
            Votes = ensemble.Quorum.IsParticipant(local.Id),
            LastZxid = core?.LastApplied.Value ?? 0,
            Nodes = core?.Nodes ?? 0,
            Sessions = core?.Sessions ?? 0,
        };
        if (tree?.Context.OutsideLeader is not { } proxy)
        {
            return status;
        }

        var progress = proxy.Status;
        return status with
        {
            State = record.State == MigrationStage.Completed ? MigrationState.Completed : progress.Phase switch
            {
                LeaderProxyPhase.Copying => MigrationState.Copying,
                LeaderProxyPhase.Following => MigrationState.Following,
                LeaderProxyPhase.Joined => MigrationState.Joined,
                _ => MigrationState.Connecting,
            },
            SourceLeader = proxy.Leader,
            SourceZxid = Math.Max(progress.SourceZxid.Value, status.LastZxid),
            Nodes = progress.Phase == LeaderProxyPhase.Copying ? progress.CopiedNodes : status.Nodes,
            VerifiedZxid = progress.VerifiedZxid.Value,
            VerifiedHash = unchecked((long)progress.VerifiedHash),
            Differences = progress.Differences,
            Problem = proxy.Problem,
            ReconfigDelay = TimeToReconfig(progress, MonotonicClock.Milliseconds),
            Warnings = proxy.Warnings,
        };
    }
}
