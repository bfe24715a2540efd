using System.Collections.Concurrent;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Migration;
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
    /// <summary>
    /// The refusal while ZooKeeper has no leader, which is the case while it waits for the new servers, and after the
    /// switch. In these states the operator must not force ZooKeeper to elect a leader.
    /// </summary>
    private const string NoLeader = "nothing was changed: ZooKeeper commits no transactions at present. Start all servers of both ensembles, and repeat the command. "
        + "If ZooKeeper's servers elect no leader, 'gk migrate switch' names the remedy";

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
        _timer = CoalescingTimeProvider.Instance.CreateTimer(_ => Supervise(), null, Interval, Interval);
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
        proxy.SwitchCommitted += _ => Repeat(() => AdoptAsync(r => r is { IsActive: true } ? r with { Number = r.Number + 1, State = MigrationState.Completed } : null));
        proxy.CopyFailed += () => Repeat(() => CopyAgainAsync(proxy));
        proxy.Ended += () => Repeat(() => AdoptAsync(r => r is { State: MigrationState.Completed } ? r with { HasEnded = true } : null));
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

        if (ensemble.Quorum.Members.Any(m => m.Role == MemberRole.Witness))
        {
            return "a witness cannot follow ZooKeeper: remove it from the server list until the migration is over";
        }

        Array.ForEach(request.Source, address => ZooKeeperConnector.Split(address));
        if (await FindEarlierVersionAsync() is { } outdated)
        {
            return outdated;
        }

        var before = store.Record;
        var record = new MigrationRecord
        {
            Number = (before?.Number ?? 0) + 1,
            State = MigrationState.Following,
            Copy = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(),
            Before = before?.Root.Value ?? 0,
            Source = request.Source,
            UsesTls = request.UsesTls,
            User = request.User,
            Password = request.Password,
        };
        var servers = await new ZooKeeperConnector(record, tls).ReadServersAsync(_stopping.Token);
        var members = ensemble.Quorum.Members.Select(m => m.Id.Value).Order().ToList();
        var free = servers.FreeIds().Take(members.Count).ToList();
        if (servers.Ids.Count == 0 || free.Count < members.Count)
        {
            return servers.Ids.Count == 0 ? "ZooKeeper's server list is empty: a standalone server cannot be followed. Import its files instead" : "ZooKeeper's ensemble has too few free server ids between 1 and 254";
        }

        var accepted = trees.Find(TreeName.Root)?.Replica?.Latest?.Status.AcceptedEpoch ?? Epoch.None;
        var elections = servers.Election.Select(a => ZooKeeperConnector.Join(a.Host, a.Port)).ToArray();
        if (before is { State: MigrationState.Completed } && servers.Epoch.Value < before.EpochOffset
            && (before.Source.Intersect(request.Source, StringComparer.Ordinal).Any() || before.ElectionAddresses.Intersect(elections, StringComparer.Ordinal).Any()))
        {
            return "this ensemble has replaced ZooKeeper, whose servers run again with their old data: stop them. To follow them nevertheless, start the new servers without data";
        }

        var last = Math.Max(accepted.Value, servers.Epoch.Value);
        if (last > (int.MaxValue / 2) - MigrationStatus.EpochsOfMigration)
        {
            return $"epoch {last} is too high: not enough epochs are left for this ensemble";
        }

        record = record with
        {
            Source = [.. request.Source.Union(servers.Clients.Select(a => ZooKeeperConnector.Join(a.Host, a.Port)), StringComparer.Ordinal)],
            SourceIds = members.Zip(free).ToDictionary(p => p.First, p => p.Second),
            ElectionAddresses = elections,
            QuorumAddresses = [.. servers.Quorum.Select(a => ZooKeeperConnector.Join(a.Host, a.Port))],
            SourceEpoch = servers.Epoch.Value,
            EpochOffset = last + MigrationStatus.EpochsOfMigration,
        };

        // This check comes last, because clients may write until then.
        if (await FindObstacleAsync(request.Replace) is { } obstacle)
        {
            return obstacle;
        }

        await AdoptAsync(r => r?.Number == before?.Number ? record : null);
        return string.Empty;
    }

    /// <summary>Handles a repeated request to follow: updates the credentials, and turns servers that have joined ZooKeeper's ensemble into observers again.</summary>
    private async Task<string> FollowAgainAsync(MigrationRecord present, MigrationRequest request)
    {
        if (!present.Source.Intersect(request.Source, StringComparer.Ordinal).Any())
        {
            return $"this ensemble already follows {string.Join(',', present.Source)}: cancel that first";
        }

        var hasCredentials = request.UsesTls || request.User.Length > 0;
        if (!hasCredentials && !present.HasJoined && (present.UsesTls || present.User.Length > 0))
        {
            return "this ensemble follows ZooKeeper with TLS or a password between the servers: repeat these options, or use 'gk migrate cancel' first";
        }

        if (present.State == MigrationState.Following && FindServerWithoutId(present) is { } added)
        {
            return added;
        }

        // If some of the new servers are down, LeaveAsync cannot confirm that they have left, and ZooKeeper may still rely on their copies.
        var obstacle = present.HasJoined ? await LeaveAsync(present) : null;
        if (obstacle == NoLeader)
        {
            return NoLeader;
        }

        var hasLeft = present.HasJoined && obstacle is null;
        await AdoptAsync(r =>
        {
            var next = r is { IsActive: true } ? r with { State = MigrationState.Following, HasLeft = r.HasLeft || (hasLeft && r.State == MigrationState.Following) } : r;
            next = hasCredentials ? next! with { UsesTls = request.UsesTls, User = request.User, Password = request.Password } : next;
            return r is { IsActive: true } && next != r ? next! with { Number = r.Number + 1 } : null;
        });
        return string.Empty;
    }

    /// <summary>Finds a server that cannot follow, because it was added after the ids in ZooKeeper's ensemble had been assigned.</summary>
    private string? FindServerWithoutId(MigrationRecord record) =>
        ensemble.Quorum.Members.Where(m => !record.SourceIds.ContainsKey(m.Id.Value)).Select(m => m.Id).FirstOrDefault() is { IsServer: true } id
            ? $"server {id} was added after 'gk migrate follow', and cannot follow ZooKeeper: use 'gk migrate cancel', then 'gk migrate follow' again"
            : null;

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

        if (trees.Find(TreeName.Root)?.Replica is not { } root || await root.InspectAsync(core => Tuple.Create(core.Status, core.UnfinishedTransactionCount)) is not var (status, unfinished))
        {
            return "the root tree is not loaded on this server: try again later";
        }

        // The tree of a server that does not serve may be empty or out of date.
        return !status.Serving ? $"this ensemble does not serve at server {local.Id}, so it is unknown what would be replaced: start all servers, and repeat the command"
            : unfinished > 0 ? "transactions are unfinished in this ensemble: 'gk tx list' shows them"
            : !replaces && (status.Nodes > SystemNodes || status.Sessions > 0)
                ? $"this ensemble has {status.Nodes - SystemNodes} nodes and {status.Sessions} sessions of its own: add --replace to replace them"
            : null;
    }

    /// <summary>Finds a server that runs an earlier version, and so cannot follow ZooKeeper. It would keep the old tree, and could not exchange messages with the others.</summary>
    private async Task<string?> FindEarlierVersionAsync()
    {
        foreach (var peer in ensemble.Quorum.Members.Where(m => m.Id != options.Self && liveness.IsUp(m.Id)))
        {
            try
            {
                await grains.GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, peer.Id)).ExchangeMigration(signer.Create(peer.Id, Credentials.Server), null).WaitAsync(CallTimeout, _stopping.Token);
            }
            catch (Exception e) when (e is not (TimeoutException or OperationCanceledException))
            {
                return $"server {peer.Id} cannot follow ZooKeeper: run this version on all servers ({e.Message})";
            }
        }

        return null;
    }

    private async Task<string> JoinAsync()
    {
        if (store.Record is not { IsActive: true } record)
        {
            return "this ensemble does not follow ZooKeeper: run 'gk migrate follow' first";
        }

        // After an interrupted switch, ZooKeeper may have no leader until the new servers join again.
        if (!record.HasJoined && manager.FindOutsideLeader()?.Status.Phase is not (LeaderProxyPhase.Following or LeaderProxyPhase.Joined))
        {
            return "the new servers do not follow ZooKeeper yet: wait until 'gk migrate follow' returns";
        }

        if (record.State == MigrationState.Following && FindServerWithoutId(record) is { } added)
        {
            return added;
        }

        if (ensemble.Quorum.Members.Any(m => m.Role == MemberRole.Participant && (m.Weight != 1 || m.Group is not null)))
        {
            return "ZooKeeper's reconfig counts each new server once, but this ensemble has weights or groups: remove them until the migration is over";
        }

        await AdoptAsync(r => r is { State: MigrationState.Following } ? r with { Number = r.Number + 1, State = MigrationState.Joined, HasJoined = true, HasLeft = false } : null);
        return string.Empty;
    }

    private async Task<string> FinishAsync(Zxid last)
    {
        // Exchange the records first, because another server may have cancelled the migration.
        await ExchangeWithVotersAsync();
        if (store.Record is { State: MigrationState.Completed })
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
        var known = statuses.OfType<(ServerId Server, long Last, int Epoch)>().Where(s => s.Epoch > 0).ToList();
        last = last == Zxid.Zero ? new Zxid(known.Select(s => s.Last).DefaultIfEmpty().Max()) : last;
        var complete = known.Where(s => HasAll(last, s.Last, s.Epoch)).Select(s => s.Server).ToList();
        if (!ensemble.Quorum.IsQuorum(complete))
        {
            return $"{complete.Count} of {ensemble.Quorum.Participants.Count} servers have transaction {last}, which is not a majority: start ZooKeeper again until the others have it, too";
        }

        await AdoptAsync(r => r is { IsActive: true } ? r with { Number = r.Number + 1, State = MigrationState.Completed } : null);
        return string.Empty;
    }

    /// <summary>
    /// Returns whether a server has all transactions up to a zxid. A server that has received a snapshot may report the start of an epoch (counter 0). Other servers with the
    /// same history report their last transaction, which is from an earlier epoch. For such a zxid, the method therefore compares their current epoch.
    /// </summary>
    internal static bool HasAll(Zxid last, long own, int epoch) => own >= last.Value || (last.Counter == 0 && epoch >= last.Epoch.Value);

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
        if (store.Record is { State: MigrationState.Completed })
        {
            return "the migration is complete: 'gk migrate back' returns to ZooKeeper";
        }

        if (store.Record is { IsActive: true, HasJoined: true } record && await LeaveAsync(record) is { } obstacle)
        {
            return obstacle;
        }

        await AdoptAsync(r => r is { State: MigrationState.Following } ? r with { Number = r.Number + 1, State = MigrationState.None } : null);
        return store.Record is { State: not MigrationState.None } ? "another request has changed the state: see 'gk migrate status'" : string.Empty;
    }

    /// <summary>Turns servers that have joined ZooKeeper's ensemble into observers again. Then ZooKeeper can no longer commit the reconfiguration that ends its ensemble, so the copies may be deleted.</summary>
    /// <returns>Null if the copies may be deleted; otherwise the reason why that is not certain.</returns>
    private async Task<string?> LeaveAsync(MigrationRecord record)
    {
        // This check comes first: a ZooKeeper leader that waits for the new servers would step down without them, and ZooKeeper could not elect another one.
        if (!await IsCommittingAsync(record))
        {
            return NoLeader;
        }

        await AdoptAsync(r => r is { State: MigrationState.Joined } ? r with { Number = r.Number + 1, State = MigrationState.Following } : null);
        if (!ensemble.Quorum.IsQuorum(await ExchangeWithVotersAsync()))
        {
            return "a majority of the new servers must run: start them, and repeat the command";
        }

        // The transactions that the new servers acknowledged as followers are now either committed or lost.
        return await IsCommittingAsync(record) ? null : NoLeader;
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
        return [.. records.Append((Server: options.Self, store.Record)).Where(r => r.Record is { State: not MigrationState.Joined }).Select(r => r.Server)];
    }

    /// <summary>Adopts the record of another server if it is newer, and returns it.</summary>
    private async Task<MigrationRecord> AdoptFromPeerAsync(byte[] encoded)
    {
        // HasEnded is local to each server, so ignore the peer's value. This server's replica may take part in
        // elections only after it has raised its own epoch.
        var record = MigrationRecord.Decode(encoded) with { HasEnded = false };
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
            var present = store.Record;
            if (decide(present) is not { } record || (record.IsActive && !record.SourceIds.ContainsKey(local.Id.Value)))
            {
                // A server that will be added later has no id in ZooKeeper's ensemble. It gets the data when the migration is complete.
                return;
            }

            if (!(record.Replaces(present) || (record.HasEnded && record.Number == present?.Number)))
            {
                return;
            }

            var isOther = record.Root != store.Root;
            if (!record.HasEnded)
            {
                logger.LogWarning("Migration from ZooKeeper: {State}, decision {Number}", record.State == MigrationState.None ? "cancelled" : record.State, record.Number);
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
        if (store.Record is not { State: not MigrationState.None } record)
        {
            return status;
        }

        var tree = trees.Find(TreeName.Root);
        var core = tree?.Replica is { } replica ? await replica.InspectAsync(c => c.Status) : null;
        status = status with
        {
            State = record.State == MigrationState.Completed ? MigrationState.Completed : MigrationState.Connecting,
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
            State = record.State == MigrationState.Completed ? MigrationState.Completed : progress.Phase switch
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
