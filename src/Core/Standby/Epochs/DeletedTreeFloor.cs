using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// The epoch in which new trees begin: above those of all deleted trees, so that a tree of the same name continues
/// their fencing tokens. The root tree stores it with the number of deletions that it covers. Until a leader has done
/// that, each server uses what it knows of its own replicas. Other trees keep their epochs and leaders.
/// </summary>
/// <remarks>
/// In a pair, the floor stays in the present range of epochs. The pair moves to the next range before that is used up,
/// unless the standby is down for about 1,500 deletions.
/// </remarks>
/// <param name="state">The state of the root tree.</param>
internal sealed class DeletedTreeFloor(ReplicaState state)
{
    /// <summary>The node. Its data is the epoch and the number of deletions.</summary>
    public const string Path = "/zookeeper/config/deleted-trees";

    /// <summary>Servers that have not applied the deletion yet may still elect leaders of the tree.</summary>
    private const int LateElections = 10;

    /// <summary>The margin if this server did not follow the tree's leader.</summary>
    private const int UnseenElections = 1_000;

    /// <summary>Half of the standby's epochs in a generation. The others remain for elections.</summary>
    private const int SharedEpochs = 16_384;

    private const int RetryDelay = 1_000;

    private static readonly byte[] _path = Encoding.ASCII.GetBytes(Path);

    private IReadOnlyList<ListedTree> _listed = [];
    private int _deletions;
    private long _nextWrite = long.MinValue;

    /// <summary>The <see cref="BoundOf"/> each tree that runs on this server, by the zxid of its creation.</summary>
    public IReadOnlyDictionary<Zxid, Epoch> Bounds { get; set; } = ImmutableDictionary<Zxid, Epoch>.Empty;

    /// <summary>The floor; <see cref="Epoch.None"/> if no tree was deleted.</summary>
    public Epoch Value { get; private set; }

    /// <summary>Whether the root tree lacks the floor of its last deletion.</summary>
    public bool IsPending { get; private set; }

    /// <summary>Returns an epoch that a tree will not reach if it is deleted now.</summary>
    public static Epoch BoundOf(Epoch accepted, bool hasLeader) =>
        Add(accepted, hasLeader ? LateElections : UnseenElections);

    /// <summary>Limits a floor to the root tree's generation, so that a promotion still uses later epochs.</summary>
    public static Epoch FitToPair(Epoch floor, StandbyRecord record, Epoch ofRoot) =>
        new(Math.Min(floor.Value, EndOfActiveEpochs(record, ofRoot).Value + SharedEpochs));

    /// <summary>Handles a list of the root tree, before the host starts or stops any tree for it.</summary>
    public void OnListed(IReadOnlyList<ListedTree> trees)
    {
        var deletions = state.Tree.TryFind(SystemPaths.Trees, out var parent) && !state.IsWitness
            ? parent.InternalCVersion - parent.Stat.NumChildren
            : 0;
        if (deletions != _deletions)
        {
            var known = _listed.Except(trees).Select(t => t.Created).Where(Bounds.ContainsKey).ToList();
            var before = Epoch.Max(Value, Read().Floor);
            Value = known.Count == deletions - _deletions
                ? known.Select(tree => Bounds[tree]).Append(Add(before, LateElections)).Max()
                : Add(Bounds.Values.Append(before).Append(state.LastApplied.Epoch).Max(), UnseenElections);
            _nextWrite = long.MinValue;
        }

        (_listed, _deletions) = (trees, deletions);
        Refresh();
    }

    /// <summary>Call it before the floor is reported, so that a new tree cannot start without it.</summary>
    public void Continue(bool haveTreesChanged, LeaderRequestProcessor? leader, long now)
    {
        if (haveTreesChanged)
        {
            OnListed(TreeList.Of(state));
        }

        if (IsPending)
        {
            Refresh();
            foreach (var write in leader is null ? [] : Store(now))
            {
                leader!.Submit(write);
            }
        }
    }

    /// <summary>Adopts the stored floor if that covers all deletions.</summary>
    private void Refresh()
    {
        var (floor, covered) = Read();
        IsPending = covered != _deletions;
        Value = IsPending ? Value : floor;
    }

    /// <summary>On a leader that serves: returns the writes that are due.</summary>
    private IEnumerable<WriteRequest> Store(long now)
    {
        if (!IsPending || now < _nextWrite)
        {
            yield break;
        }

        _nextWrite = now + RetryDelay;
        if (state.Standby is { } record && Value > EndOfActiveEpochs(record, state.LastApplied.Epoch)
            && Value > StoredEpochFloor.Read(state.Tree))
        {
            // The pair moves to later epochs before new trees reach the limit of the present ones.
            yield return EpochAlignment.Write(state.Tree, EpochFloor.Utf8Path, EpochFloor.Encode(Value));
        }

        var text = string.Create(CultureInfo.InvariantCulture, $"{Value} {_deletions}");
        yield return EpochAlignment.Write(state.Tree, _path, Encoding.ASCII.GetBytes(text));
    }

    private static Epoch Add(Epoch epoch, int margin) => new((int)Math.Min((long)epoch.Value + margin, EpochFloor.Max));

    private static Epoch EndOfActiveEpochs(StandbyRecord record, Epoch ofRoot) =>
        record.FollowingEpoch(Math.Max(record.Generation, record.GenerationOf(ofRoot)));

    private (Epoch Floor, int Deletions) Read() => state.Tree.TryFind(_path, out var node)
        && node.Data.IndexOf((byte)' ') is > 0 and var space
        && int.TryParse(node.Data[(space + 1)..], CultureInfo.InvariantCulture, out var deletions)
            ? (EpochFloor.Decode(node.Data[..space]), deletions)
            : default;
}
