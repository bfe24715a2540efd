using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions.Acceptors;

/// <summary>Completes the <see cref="AcceptorHorizon"/> of a new log as the trees get leaders. Thread-safe.</summary>
internal sealed class AcceptorHorizonTracker(
    AcceptorDirectory directory, TreeHosts trees, IGrainFactory grains, ILogger logger) : IAsyncDisposable
{
    private const int MinRetryDelay = 20;
    private const int MaxRetryDelay = 1_000;
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);

    private readonly CancellationTokenSource _stopping = new();
    private readonly Lock _gate = new();
    private volatile AcceptorHorizon _horizon = directory.ReadHorizon();
    private Task _learning = Task.CompletedTask;
    private bool _isLearning;

    /// <summary>Whether the acceptor may have lost records of the transaction, or never had them.</summary>
    public bool MayHaveLostVotes(TransactionId id) => trees.Standby.State.Lineage.MayLackVotes(id.Incarnation)
        || trees.GetCondition(TreeName.Root) == ReplicaCondition.Foreign
        || _horizon.MayBeOlder(id, trees.Find(id.Home) is { } home ? CreationOf(home) : null);

    /// <summary>Called for the log of another history, which lacks the votes of this server's own disk.</summary>
    public void Forget() => Store(AcceptorHorizon.Unknown);

    /// <summary>Asks the leaders of the trees for what the horizon lacks, until they have answered.</summary>
    public void OnLeaderAvailable()
    {
        lock (_gate)
        {
            if (!_isLearning && FindWork().Count > 0)
            {
                _isLearning = true;
                _learning = Task.Run(LearnAsync);
            }
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        Task learning;
        lock (_gate)
        {
            learning = _learning;
        }

        await learning;
        _stopping.Dispose();
    }

    // After a migration, the root tree has the id of its copy in the place of a zxid.
    private static Zxid CreationOf(TreeHost tree) => tree.Context.IsRoot ? Zxid.Zero : tree.Context.Created;

    private List<TreeHost> FindWork() => _stopping.IsCancellationRequested
        ? []
        : [.. trees.All.Where(t => t.Replica?.Leader is not null && _horizon.NeedsId(CreationOf(t)))];

    private async Task LearnAsync()
    {
        for (var delay = MinRetryDelay; ; delay = Math.Min(2 * delay, MaxRetryDelay))
        {
            List<TreeHost> work;
            lock (_gate)
            {
                work = FindWork();
                _isLearning = work.Count > 0;
                if (!_isLearning)
                {
                    return;
                }
            }

            foreach (var tree in work)
            {
                try
                {
                    await LearnAsync(tree);
                }
                catch (Exception error)
                {
                    // Until an attempt succeeds, and again after a restart, the acceptor only abstains more often.
                    logger.LogDebug(error, "The acceptor's horizon of tree {Tree} is not stored", tree.Context.Tree);
                }
            }

            await Task.Delay(delay, _stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task LearnAsync(TreeHost tree)
    {
        if (tree.Replica is not { Leader: { } leader } replica)
        {
            return;
        }

        if (tree.Context.IsRoot && _horizon.Root is null)
        {
            var seen = await replica.InspectAsync(core => Tuple.Create(core.Status, core.SawEmptyHistory))
                .WaitAsync(CallTimeout, _stopping.Token);
            if (seen is not ({ Phase: ZabPhase.Broadcast } status, var isNew))
            {
                return;
            }

            Store(_horizon with { Root = isNew ? Zxid.Zero : status.LastLogged });
        }

        if (_horizon.NeedsId(CreationOf(tree)))
        {
            var answer = await grains.GetGrain<ITransactionGrain>(ServerGrainKey.Format(tree.Context.Tree, leader))
                .AllotTransaction().WaitAsync(CallTimeout, _stopping.Token);
            if (answer.Status == TransactionStatus.Allotted && TransactionId.TryParse(answer.Transaction, out var id))
            {
                Store(_horizon with { FirstIds = _horizon.FirstIds.SetItem(CreationOf(tree), id) });
            }
        }
    }

    private void Store(AcceptorHorizon horizon)
    {
        _horizon = horizon;
        directory.WriteHorizon(horizon);
    }
}
