using System.Diagnostics;
using System.Security.Cryptography;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Standby;

/// <summary>
/// Does the work for a pair of active and standby ensembles that involves more than one tree. It answers administrators
/// and the other ensemble, runs a switch across all trees, and notifies the root tree's leader when all trees are copied.
/// </summary>
internal sealed class StandbyService : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    private static readonly TimeSpan MonitorInterval = TimeSpan.FromMilliseconds(250);

    /// <summary>The monitoring interval without a pair. It is long enough to share a wake-up with other timers.</summary>
    private static readonly TimeSpan UnpairedInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The timeout for a leader's report. It is shorter than the timeout of the administration tools.</summary>
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The timeout for a switch. It is longer than the time for which the core holds writes during a switch.</summary>
    private static readonly TimeSpan SwitchTimeout = TimeSpan.FromSeconds(10);

    /// <summary>Milliseconds between writes of the loss bound to disk.</summary>
    private const int BoundInterval = 1_000;

    private readonly TreeHosts _trees;
    private readonly EnsembleDirectory _ensemble;
    private readonly GrainKeeperServerOptions _options;
    private readonly IGrainFactory _grains;
    private readonly EnsembleAuthorization _rights;
    private readonly ILogger _logger;
    private readonly long _process = BitConverter.ToInt64(RandomNumberGenerator.GetBytes(sizeof(long)));
    private readonly CancellationTokenSource _stopping = new();
    private readonly ClosedTreeMonitor _closed = new();
    private Task _monitor = Task.CompletedTask;
    private long _boundStoredAt;

    public StandbyService(
        TreeHosts trees, EnsembleDirectory ensemble, GrainKeeperServerOptions options, IGrainFactory grains, EnsembleAuthorization rights, ILogger<StandbyService> logger, IRemoteEnsemble? remote = null)
    {
        (_trees, _ensemble, _options, _grains, _rights, _logger) = (trees, ensemble, options, grains, rights, logger);
        trees.Standby.Remote = remote;
        trees.Standby.Find = name => trees.Find(name)?.Replica;
        trees.Standby.Statuses = () => trees.All.Select(t => t.Replica?.Latest?.Status.Standby);
        trees.Standby.Changed = () =>
        {
            foreach (var tree in trees.All.Where(t => !t.Context.IsRoot))
            {
                tree.Replica?.RootStandbyChanged();
            }
        };
    }

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer) => observer.Subscribe(nameof(StandbyService), ServiceLifecycleStage.Active + 2, StartAsync, StopAsync);

    /// <inheritdoc/>
    public void Dispose() => _stopping.Dispose();

    /// <summary>Answers a signed request from the other ensemble.</summary>
    /// <exception cref="InvalidOperationException">The request is not signed with the key of the pair, or the tree is not running.</exception>
    public async Task<byte[]> AnswerAsync(string tree, byte[] signed)
    {
        var host = _trees.Find(tree);
        var replica = host?.Replica ?? throw new InvalidOperationException($"tree '{tree}' does not run here");
        if (_trees.Standby is { IsPaired: false, Remote: { } remote }
            && StandbyEnvelope.OpenClaim(remote.Secret.Span, _options.ClusterId, signed) is { } claim)
        {
            // The sender needs no answer, and could not verify one.
            await replica.Standby.AskAsync(claim);
            return [];
        }

        if (_trees.Standby.State.Record is not { } record || StandbyEnvelope.Open(record.Key.Span, host.Context.PairIdentity, signed) is not { } question)
        {
            return (_trees.Standby.State.Record is { } paired ? await new DeletedTreeCheck(_trees.Standby).TryAnswerAsync(paired, signed) : null)
                ?? throw new InvalidOperationException(
                    $"{StandbyAnswer.NotInPair.Reason}, or has another tree of this name");
        }

        var answer = await replica.Standby.AskAsync(question);
        return StandbyEnvelope.SealAnswer(record.Key.Span, signed, answer.Span);
    }

    /// <summary>Carries out a request of an administrator or of another server.</summary>
    public async Task<byte[]> ManageAsync(string tree, byte[] input)
    {
        var request = StandbyRequest.Decode(input);
        var replica = _trees.Find(tree)?.Replica;
        var refusal = replica is null ? $"tree '{tree}' does not run on server {_options.Self}"
            : request.Action == StandbyAction.None ? null
            : !IsSigned(tree, request) && !await _rights.IsAuthorizedAsync(request.Proofs) ? EnsembleAuthorization.AccessDeniedMessage
            : request.Action == StandbyAction.Authorize ? null
            : await CarryOutAsync(tree, replica, request);
        return (await ReportAsync(tree, replica) with { Refusal = refusal ?? string.Empty }).Encode();
    }

    /// <summary>Returns the report of the root tree's leader; null if the ensemble belongs to no pair.</summary>
    public async Task<StandbyReport?> FindReportAsync() => _trees.Standby.IsPaired ? await AskLeaderAsync(TreeName.Root, StandbyAction.None, 0) : null;

    private Task StartAsync(CancellationToken cancellationToken)
    {
        _monitor = Task.Run(MonitorAsync, CancellationToken.None);
        return Task.CompletedTask;
    }

    private async Task StopAsync(CancellationToken cancellationToken)
    {
        await _stopping.CancelAsync();
        await _monitor;
    }

    private bool IsSigned(string tree, StandbyRequest request) =>
        request.Signature.Length > 0 && _trees.Standby.State.Record is { } record && _trees.Find(tree) is { } host
            && StandbyEnvelope.IsRequestSigned(record.Key.Span, host.Context.PairIdentity, (int)request.Action, request.Number, request.Signature);

    private Task<string?> CarryOutAsync(string tree, ReplicaHost replica, StandbyRequest request) => request.Action switch
    {
        StandbyAction.SetRecord => replica.Standby.CommandAsync(new StandbyCommand.SetRecord(request.Record.Length == 0 ? null : StandbyRecord.Decode(request.Record)), CallTimeout),
        StandbyAction.LeavePair => replica.Standby.CommandAsync(
            new StandbyCommand.LeavePair(request.Number, request.From, request.To, request.IsStated)
            {
                UnknownPromotions = request.Generation,
            },
            CallTimeout),
        StandbyAction.Reconfigure => replica.Standby.CommandAsync(
            new StandbyCommand.Reconfigure(request.Joining, request.Leaving, request.Members), CallTimeout),
        StandbyAction.Switch when tree == TreeName.Root => SwitchAsync(request.Number),
        StandbyAction.GiveTicket => replica.Standby.CommandAsync(new StandbyCommand.GiveTicket(request.Number), CallTimeout),
        StandbyAction.Promote => replica.Standby.CommandAsync(new StandbyCommand.Promote(request.Number, request.Generation, IsStated: true), CallTimeout),
        StandbyAction.PromoteAfterLease => replica.Standby.CommandAsync(new StandbyCommand.Promote(request.Number, request.Generation, IsStated: false), CallTimeout),
        StandbyAction.Close => replica.Standby.CommandAsync(new StandbyCommand.Close(request.Number), CallTimeout),
        StandbyAction.Reopen => replica.Standby.CommandAsync(new StandbyCommand.Reopen(request.Number), CallTimeout),
        StandbyAction.ConfirmFailed => replica.Standby.CommandAsync(new StandbyCommand.ConfirmFailed(request.Number), CallTimeout),
        StandbyAction.HoldCopies => CheckTreesAsync(replica, request.Number),
        StandbyAction.Seal => replica.Standby.CommandAsync(new StandbyCommand.Seal(), CallTimeout),
        StandbyAction.AcceptTrees => replica.Standby.CommandAsync(new StandbyCommand.AcceptTrees(), CallTimeout),
        _ => Task.FromResult<string?>($"{RefusalCodec.UnknownRequest} {(int)request.Action}"),
    };

    /// <inheritdoc cref="StandbyCommand.CheckTrees"/>
    private async Task<string?> CheckTreesAsync(ReplicaHost root, long number)
    {
        var refusal = await root.Standby.CommandAsync(new StandbyCommand.CheckTrees(number), CallTimeout);
        await UpdateCopyMarkAsync();
        return refusal ?? FindMixture() ?? (_trees.Standby.Role == PairRole.Detached
            ? await RunAsync(TreesProcedure.Seal(_trees.Standby.ListedTrees))
            : null);
    }

    private string? FindMixture() => MixedHistories.Find(_trees.Standby.Statuses())
        ?? (_trees.Standby.State.HasCopyMark ? MixedHistories.NewerTree : null);

    /// <summary>Makes the standby active. Writes to all trees wait until the switch is decided.</summary>
    private async Task<string?> SwitchAsync(long number)
    {
        _logger.LogWarning("The administrator is switching to the standby ensemble: writes are paused");
        var others = _trees.All.Where(t => !t.Context.IsRoot)
            .Select(t => new ListedTree(t.Context.Tree, t.Context.Created));
        var failure = await RunAsync(TreesProcedure.Switch(number, [.. others]));
        if (failure is not null)
        {
            _logger.LogWarning("The switch has failed: {Reason}", failure);
        }

        return failure;
    }

    /// <summary>Carries out the steps of a procedure.</summary>
    /// <returns>Its failure, or null.</returns>
    private async Task<string?> RunAsync(TreesProcedure procedure)
    {
        var (step, decided) = (procedure.Next(), Task.FromResult<string?>(null));
        while (step is not TreesStep.End)
        {
            if (step is TreesStep.Begin begin)
            {
                decided = SendAsync(TreeName.Root, begin.Command, SwitchTimeout);
            }

            step = procedure.Next(step switch
            {
                TreesStep.Begin => null,
                TreesStep.AwaitDecision => await decided,
                TreesStep.Send(var tree, var command) => await SendAsync(tree, command, CallTimeout),
                TreesStep.SendToLeaders(var trees, var command) => (await AskLeadersAsync(trees, command))
                    .Select(r => r.Refusal).Where(r => r.Length > 0)
                    .MinBy(r => RefusalCodec.ReadReport(r) == RefusalKind.NoLeader),
                TreesStep.CheckCopies(var trees) =>
                    (await AskLeadersAsync(trees, null)).All(r => r.IsCaughtUp) ? null : "a tree is behind",
                _ => throw new UnreachableException($"unknown step {step}"),
            });
        }

        return ((TreesStep.End)step).Failure;
    }

    private Task<string?> SendAsync(string tree, StandbyCommand command, TimeSpan timeout) =>
        _trees.Find(tree)?.Replica?.Standby.CommandAsync(command, timeout)
        ?? Task.FromResult<string?>($"tree '{tree}' does not run on server {_options.Self}");

    /// <summary>Sends a command to the leaders of trees. Without a command it only gets their reports.</summary>
    private Task<StandbyReport[]> AskLeadersAsync(IEnumerable<string> trees, StandbyCommand? command)
    {
        var (action, number) = command switch
        {
            null => (StandbyAction.None, 0),
            StandbyCommand.Seal => (StandbyAction.Seal, 0),
            StandbyCommand.Close close => (StandbyAction.Close, close.Number),
            StandbyCommand.Reopen reopen => (StandbyAction.Reopen, reopen.Number),
            StandbyCommand.ConfirmFailed failed => (StandbyAction.ConfirmFailed, failed.Number),
            _ => throw new UnreachableException($"{command} is not sent to other servers"),
        };
        return Task.WhenAll(trees.Select(tree => AskLeaderAsync(tree, action, number)));
    }

    /// <summary>Sends a signed request to the leader of a tree.</summary>
    private async Task<StandbyReport> AskLeaderAsync(string tree, StandbyAction action, long number)
    {
        if (_trees.Standby.State.Record is not { } record || _trees.Find(tree) is not { Replica.Leader: { } leader } host)
        {
            return new StandbyReport { Refusal = $"tree '{tree}' {RefusalCodec.NoLeader}" };
        }

        var request = new StandbyRequest { Action = action, Number = number, Signature = StandbyEnvelope.SignRequest(record.Key.Span, host.Context.PairIdentity, (int)action, number) };
        try
        {
            return StandbyReport.Decode(await _grains.GetGrain<ITreeAdministrationGrain>(ServerGrainKey.Format(tree, leader)).ManageStandby(request.Encode()).WaitAsync(action == StandbyAction.None ? ReportTimeout : CallTimeout));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return new StandbyReport { Refusal = $"tree '{tree}': server {leader} does not answer: {e.Message}" };
        }
    }

    private async Task<StandbyReport> ReportAsync(string tree, ReplicaHost? replica)
    {
        var view = replica is null ? null : await replica.InspectAsync(core => new Inspected(core.Status, core.HasNodes));
        var report = new StandbyReport
        {
            Server = _options.Self.Value,
            Process = _process,
            IsActive = true,
            Role = _trees.Find(TreeName.Root)?.Context.OutsideLeader is { IsActive: true }
                ? PairRole.Migrating
                : PairRole.Alone,
            HighestEpoch = _trees.All.Max(t => t.Replica?.Latest?.Status.AcceptedEpoch.Value ?? 0),
            Lease = _options.StandbyLease,
            HasEqualVotes = _ensemble.Quorum.Members.All(m => m.Role == MemberRole.Observer || (m is { Role: MemberRole.Participant, Weight: 1, Group: null })),
        };
        if (view is null)
        {
            return report;
        }

        var status = view.Status;
        report = report with
        {
            Leads = status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast },
            Serves = status.Serving,
            LastCommitted = status.LastCommitted.Value,
            HasData = view.HasNodes || _trees.Standby.ListedTrees.Count > 0,
            Nodes = status.Nodes,
            Sessions = status.Sessions,
            HighestEpoch = Math.Max(report.HighestEpoch, status.AcceptedEpoch.Value),
        };
        if (status.Standby is not { } standby)
        {
            // A new pair begins above the epochs of deleted trees too.
            return report with { HighestEpoch = Math.Max(report.HighestEpoch, _trees.Standby.State.Floor.Value) };
        }

        report = report with
        {
            Pair = standby.Record.Pair,
            Generation = standby.Record.Generation,
            IsActive = standby.Record.IsActive,
            IsComplete = standby.Record.IsComplete,
            Name = standby.Record.Own.Name,
            RemoteName = standby.Record.Remote.Name,
            RemoteClusterId = standby.Record.Remote.ClusterId,
            RemoteUsesTls = standby.Record.Remote.UsesTls,
            RemoteServers = [.. standby.Record.Remote.Servers.Select(s => s.Address)],
            RemoteCommitted = standby.RemoteCommitted.Value,
            Delay = standby.Delay,
            CompleteUntil = standby.CompleteUntil,
            CopiedAt = standby.InconsistentUntil,
            LastContact = standby.LastContact,
            ContactAge = standby.ContactAge,
            NextGeneration = standby.FindNextGeneration(_trees.Standby.Statuses()),
            Inconsistency = standby.Inconsistency,
            ServerListProblem = standby.ServerListProblem,
            IsStandbyConnected = standby.IsStandbyConnected,
            IsCaughtUp = standby.IsCaughtUp,
            IsClosed = standby.Mode == StandbyMode.Closed,
            Problem = standby.Problem,
            Lease = standby.Record.Lease,
            Role = standby.Role,
            LeaseWait = standby.LeaseWait,
        };
        if (tree == TreeName.Root && report is { Leads: true, Serves: true }
            && standby.Record is { ChecksTrees: true, AwaitsReturn: true })
        {
            return await AddWaitingTreesAsync(report);
        }

        if (tree != TreeName.Root || report.Serves)
        {
            return report;
        }

        var marked = UpdateCopyMarkAsync();
        report = !report.Leads ? report
            : report.IsActive ? await AddReplacedTreesAsync(report)
            : await AddTreesAsync(report);
        await marked;
        return report with { Inconsistency = FindMixture() ?? report.Inconsistency };
    }

    /// <summary>The replicas' samples may be a second old, so they only decide whether to ask the replicas.</summary>
    private async Task UpdateCopyMarkAsync()
    {
        var pair = _trees.Standby;
        if (pair.CopyMark is not { IsSet: true }
            && !(pair.IsPaired && FullCopyMark.ShowsNewerTree([.. pair.Statuses()])))
        {
            return;
        }

        var askedAt = MonotonicClock.Milliseconds;
        var root = await FindStatusAsync(TreeName.Root);
        ReplicaStatus?[] all = [root, .. await Task.WhenAll(pair.ListedTrees.Select(t => FindStatusAsync(t.Name)))];
        try
        {
            pair.ChangeMark(mark =>
                mark.Update([.. all.Select(s => s?.Standby)], all.All(s => s is { Serving: true }), askedAt));
        }
        catch (Exception e) when (e is StorageException or IOException or UnauthorizedAccessException)
        {
            _trees.Find(TreeName.Root)?.Context.Failures
                .Fatal($"server {_options.Self} cannot store whether its trees are consistent: {e.Message}", e);
        }
    }

    /// <summary>Returns null if the replica does not run, or does not answer.</summary>
    private async Task<ReplicaStatus?> FindStatusAsync(string tree)
    {
        try
        {
            return _trees.Find(tree)?.Replica is { Latest: not null } replica
                ? await replica.InspectAsync(static core => core.Status).WaitAsync(ReportTimeout / 4)
                : null;
        }
        catch (TimeoutException)
        {
            return null;
        }
    }

    /// <summary>Adds the trees of a promoted ensemble that have not passed the <see cref="TreeCheck"/>.</summary>
    private async Task<StandbyReport> AddWaitingTreesAsync(StandbyReport root)
    {
        var reports = await AskLeadersAsync(_trees.Standby.ListedTrees.Select(t => t.Name), null);
        return reports.Where(r => !r.Serves).MaxBy(r => r.Inconsistency.Length) is not { } waiting ? root : root with
        {
            Incomplete = "some trees do not serve yet",
            Inconsistency = waiting.Inconsistency,
            Problem = waiting.Problem,
        };
    }

    /// <summary>Adds whether an ensemble that was active last has already replaced some of its trees.</summary>
    private async Task<StandbyReport> AddReplacedTreesAsync(StandbyReport root)
    {
        var reports = await Task.WhenAll(
            _trees.Standby.ListedTrees.Select(t => AskLeaderAsync(t.Name, StandbyAction.None, 0)));
        return root with
        {
            Problem = reports.Prepend(root).FirstOrDefault(r => r.Problem.Length > 0)?.Problem ?? string.Empty,
            Inconsistency = Array.Find(reports, r => r.Inconsistency.Length > 0)?.Inconsistency
                ?? (Array.Find(reports, r => r.Refusal.Length > 0) is { } silent
                    ? $"{silent.Refusal}, so it is unknown whether it has copied the data of {root.RemoteName}"
                    : string.Empty),
        };
    }

    /// <summary>Merges the reports of the other trees' leaders into the report of a standby's root tree.</summary>
    private async Task<StandbyReport> AddTreesAsync(StandbyReport root)
    {
        var trees = _trees.Standby.ListedTrees;
        var reports = await Task.WhenAll(trees.Select(t => AskLeaderAsync(t.Name, StandbyAction.None, 0)));
        var all = reports.Prepend(root).ToList();
        var incomplete = all.FindIndex(r => r.Refusal.Length > 0 || r.CompleteUntil == 0);
        var slowest = all.Exists(r => r.Delay < 0) ? all.Find(r => r.Delay < 0)! : all.MaxBy(r => r.Delay)!;
        root = root with { Delay = slowest.Delay, Problem = all.Find(r => r.Problem.Length > 0)?.Problem ?? string.Empty };
        if (incomplete >= 0)
        {
            var reason = all[incomplete].Refusal is { Length: > 0 } refusal ? refusal
                : $"tree '{(incomplete == 0 ? TreeName.Root : trees[incomplete - 1].Name)}' has no complete copy, or all servers were started since the last contact";
            var stored = StoredBound.Read(_options.DataDirectory, root.Pair, root.Generation);
            return root with
            {
                CompleteUntil = stored?.CompleteUntil ?? 0,
                LastContact = root.LastContact == 0 ? stored?.LastContact ?? 0 : root.LastContact,
                Incomplete = reason,

                // After a restart, the servers no longer know whether a tree was copied as a whole.
                Inconsistency = trees.Count == 0 ? string.Empty : "it is unknown whether one tree is newer than others: transactions over several trees may be partially applied",
            };
        }

        var (complete, copied) = (all.Min(r => r.CompleteUntil), all.Max(r => r.CopiedAt));
        return root with
        {
            CompleteUntil = complete,
            Inconsistency = complete >= copied ? string.Empty : "one tree was copied as a whole, and is newer than others: transactions over several trees may be partially applied",
        };
    }

    private async Task MonitorAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            var interval = _trees.Standby.IsPaired ? MonitorInterval : UnpairedInterval;
            await Task.Delay(interval, CoalescingTimeProvider.Instance, _stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await UpdateCopyMarkAsync();
            if (!_trees.Standby.IsPaired || _stopping.IsCancellationRequested)
            {
                AlignEpochs();
                continue;
            }

            try
            {
                await ReportCopiesAsync();
                await ReopenTreesAsync();
                await StoreBoundAsync();
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                _logger.LogDebug(e, "The state of the pair of ensembles cannot be checked now");
            }
        }
    }

    private void AlignEpochs()
    {
        if (_trees.All.Max(t => t.Replica?.Latest?.Status.CommonEpoch) is { Value: > 0 } highest)
        {
            foreach (var tree in _trees.All)
            {
                tree.Replica?.AlignEpoch(highest);
            }
        }
    }

    /// <summary>Informs the root tree's leader whether all trees have a complete copy.</summary>
    private async Task ReportCopiesAsync()
    {
        if (_trees.Find(TreeName.Root)?.Replica?.Leader == _options.Self
            && TreesProcedure.ReportCopies(_trees.Standby.State.Record, _trees.Standby.ListedTrees) is { } procedure)
        {
            await RunAsync(procedure);
        }
    }

    /// <summary>On the leader of a standby: stores the loss bound, so that it is known after a restart of all servers.</summary>
    private async Task StoreBoundAsync()
    {
        if (_trees.Find(TreeName.Root)?.Replica is not { } root || root.Leader != _options.Self || _trees.Standby.State.Record is not { IsActive: false } || Environment.TickCount64 - _boundStoredAt < BoundInterval)
        {
            return;
        }

        _boundStoredAt = Environment.TickCount64;
        if (await ReportAsync(TreeName.Root, root) is { Incomplete.Length: 0, CompleteUntil: > 0 } report)
        {
            StoredBound.Write(_options.DataDirectory, report.Pair, report.Generation, new StoredBound(report.CompleteUntil, report.LastContact));
        }
    }

    /// <summary>Reopens the trees that this server leads if a failed switch has left them closed.</summary>
    private async Task ReopenTreesAsync()
    {
        foreach (var tree in _trees.All.Where(t => !t.Context.IsRoot))
        {
            var closed = tree.Replica is { } replica && replica.Leader == _options.Self
                ? await replica.InspectAsync(core => core.ClosedForSwitch is { } number ? new StrongBox(number) : null)
                : null;
            if (_closed.Check(tree.Context.Tree, closed?.Number, Environment.TickCount64) is { } procedure)
            {
                await RunAsync(procedure);
            }
        }
    }

    private sealed record Inspected(ReplicaStatus Status, bool HasNodes);

    private sealed record StrongBox(long Number);
}
