using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Standby;

/// <summary>This server's view of the pair of ensembles. The replica of the root tree sets the state for all trees. Thread-safe.</summary>
internal sealed class RootStandby
{
    /// <summary>See <see cref="DependencyWait"/>.</summary>
    private const int MaxStandstill = 20_000;

    /// <summary>Milliseconds between checks whether another tree has an awaited record.</summary>
    private const int PollInterval = 5;

    /// <summary>Milliseconds between checks whether a wait can still end.</summary>
    private const int CheckInterval = 1_000;

    private volatile RootStandbyState _state = new(null, 0, long.MaxValue);
    private volatile IReadOnlyList<ListedTree> _listedTrees = [];

    /// <summary>The state.</summary>
    public RootStandbyState State =>
        CopyMark is { IsSet: true } ? _state with { IsMarked = true, HasCopyMark = _listedTrees.Count > 0 } : _state;

    /// <summary>Whether this ensemble belongs to a pair.</summary>
    public bool IsPaired => _state.Record is not null;

    /// <summary>The role of this ensemble, according to the record of its pair.</summary>
    public PairRole Role => _state.Record?.Role ?? PairRole.Alone;

    /// <summary>The ensemble's trees other than the root tree.</summary>
    public IReadOnlyList<ListedTree> ListedTrees
    {
        get => _listedTrees;
        set
        {
            _listedTrees = value;
            if (CopyMark is { IsSet: true })
            {
                PublishMark();
            }
        }
    }

    /// <summary>Whether one tree may be newer than others; null in a host with only one replica.</summary>
    public StoredCopyMark? CopyMark { get; init; }

    /// <summary>Connections to the other ensemble; null if the host does not provide them.</summary>
    public IRemoteEnsemble? Remote { get; set; }

    /// <summary>Returns this server's replica of a tree; null if it does not run.</summary>
    public Func<string, ReplicaHost?> Find { get; set; } = static _ => null;

    /// <summary>Returns the states of all trees on this server. An element is null if its tree is not running yet.</summary>
    public Func<IEnumerable<StandbyStatus?>> Statuses { get; set; } = static () => [];

    /// <summary>Notifies the other trees' replicas of a change.</summary>
    public Action? Changed { get; set; }

    /// <summary>Sets the state.</summary>
    public void Set(RootStandbyState state)
    {
        _state = state with { HasCopyMark = false, IsMarked = false };
        Changed?.Invoke();
    }

    /// <summary>Changes the mark, and stores it. When this returns, the change is queued for all replicas.</summary>
    /// <exception cref="Storage.StorageException">The mark cannot be stored. The caller must not continue.</exception>
    public void ChangeMark(Action<FullCopyMark> change) => CopyMark?.Change(change, PublishMark);

    /// <summary>Waits until other trees have the records that must precede a copied transaction.</summary>
    /// <param name="tree">The tree that waits.</param>
    /// <param name="awaited">The records.</param>
    /// <param name="logger">The logger.</param>
    public async Task<DependencyResult> AwaitAsync(string tree, ReplicaEffect.AwaitTransactions awaited, ILogger logger)
    {
        var result = DependencyResult.Reached;
        foreach (var dependency in awaited.Dependencies)
        {
            var wait = new DependencyWait(MaxStandstill, awaited.ReceivedAt);
            var (isPointless, nextCheck) = (false, MonotonicClock.Milliseconds + CheckInterval);
            while (!isPointless)
            {
                var seen = Find(dependency.Tree) is { } replica ? await replica.InspectAsync(core => new OtherTree(core.Has(dependency), core.Status.LastApplied, core.Status.Standby)) : null;
                if (wait.IsOver(seen?.HasRecord == true, DependencyWait.AreConsistent(Statuses()), seen?.Status, seen?.LastApplied ?? default, MonotonicClock.Milliseconds))
                {
                    break;
                }

                if (MonotonicClock.Milliseconds >= nextCheck)
                {
                    isPointless = !await IsCopyingAsync(tree) || await new DeletedTreeCheck(this).IsDeletedAsync(dependency.Tree, tree, awaited.ReceivedAt);
                    nextCheck = MonotonicClock.Milliseconds + CheckInterval;
                }

                await Task.Delay(PollInterval);
            }

            var own = isPointless ? DependencyResult.Passed : wait.Result;
            result = own > result ? own : result;
            if (own == DependencyResult.Abandoned)
            {
                logger.LogWarning("Tree {Tree}: {Transaction} is copied, although tree {Other} does not have its part yet: both trees waited for each other", tree, dependency.Role.Id, dependency.Tree);
            }
        }

        return result;
    }

    /// <summary>Sends a replica's request to the other ensemble.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The request.</param>
    /// <param name="answered">Receives the progress, and the response, which is empty if the request failed.</param>
    /// <param name="logger">The logger.</param>
    public async Task AskAsync(TreeLoadContext tree, ReplicaEffect.AskRemote question, Action<ReplicaInput> answered, ILogger logger)
    {
        var answer = default(ReadOnlyMemory<byte>);
        try
        {
            if (_state.Record is { } record && Remote is not null && question.FindReceiver(record) is { } server)
            {
                var signed = question.Question.Span[0] == StandbyQuestion.Claim.Kind && !Remote.Secret.IsEmpty
                    ? StandbyEnvelope.SealClaim(Remote.Secret.Span, record.Remote.ClusterId, question.Question.Span)
                    : StandbyEnvelope.Seal(record.Key.Span, tree.PairIdentity, question.Question.Span);
                var call = question.MayBeLarge
                    ? Remote.FetchAsync(record.Remote, server, tree.Tree, signed, OnReceiving)
                    : Remote.AskAsync(record.Remote, server, tree.Tree, signed);
                var raw = await call.ConfigureAwait(false);
                answer = StandbyEnvelope.OpenAnswer(record.Key.Span, signed, raw) ?? throw new IOException("the answer is not signed with the key of the pair");
            }
        }
        catch (IOException e)
            when (tree.IsRoot && RefusalCodec.ReadCallError(e.Message) == RefusalKind.NotInPair)
        {
            // An ensemble that has left the pair has no key to sign this. A forged refusal only makes a promotion
            // require the operator's statement, or lets an administrator end the pair without one.
            answer = StandbyAnswer.NotInPair.Encode();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            logger.LogDebug(e, "Tree {Tree}: the other ensemble does not answer", tree.Tree);
        }

        answered(new ReplicaInput.RemoteAnswered(question.Ticket, answer));

        void OnReceiving() => answered(new ReplicaInput.RemoteReceiving(question.Ticket));
    }

    private void PublishMark()
    {
        Find(TreeName.Root)?.RootStandbyChanged();
        Changed?.Invoke();
    }

    private async Task<bool> IsCopyingAsync(string tree) =>
        Find(tree) is { } replica && await replica.InspectAsync(static core => core.Status)
            is { Role: ReplicaRole.Leading, Standby.Role: PairRole.Standby };

    private sealed record OtherTree(bool HasRecord, Zxid LastApplied, StandbyStatus? Status);
}
