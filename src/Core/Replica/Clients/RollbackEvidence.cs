using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Collects the claims of clients to have seen a transaction that the history lacks. Servers whose volumes were all
/// rolled back have no other sign of their loss. A claim may be false, so it only raises an alarm, and affects no
/// session except that of the client itself.
/// </summary>
internal sealed class RollbackEvidence(ReplicaState state)
{
    /// <summary>What the operator should do about an <see cref="Alarm"/>.</summary>
    public const string Remedy = "If the servers were started from older copies of their volumes, run "
        + "'gk recover --restored' (docs/use/recovery.md). Otherwise check which servers that client names";

    /// <summary>The number of ended sessions that are remembered even after their expiry.</summary>
    private const int MinEnded = 10_000;

    private readonly HashSet<long> _ended = [];
    private int _endedBeforePruning = MinEnded;
    private Epoch _raisedIn;
    private Epoch _checkedIn;
    private string? _alarm;

    /// <summary>Describes the first claim that no recorded loss explains; null if there is none.</summary>
    public string? Alarm
    {
        get
        {
            // A loss is recorded by the first transaction of an epoch.
            if (_alarm is not null && _checkedIn != state.LastApplied.Epoch)
            {
                (_alarm, _checkedIn) = (HasLossAfter(_raisedIn) ? null : _alarm, state.LastApplied.Epoch);
            }

            return _alarm;
        }
    }

    /// <summary>Followed by a zxid in hexadecimal digits: a virtual node that exists if that zxid is lost.</summary>
    private static ReadOnlySpan<byte> LostNode => "/zookeeper/lost-"u8;

    /// <summary>Records that the client of a session has seen a lost transaction.</summary>
    public void NoteClient(long session, Zxid seen) => Raise($"the client of session 0x{session:x}", seen);

    /// <summary>Remembers a session that must not continue, even when this history reaches the same zxids.</summary>
    public void End(long session)
    {
        if (_ended.Add(session) && _ended.Count > _endedBeforePruning)
        {
            _ended.RemoveWhere(ended => !state.Sessions.Contains(ended));
            _endedBeforePruning = MinEnded + (2 * _ended.Count);
        }
    }

    /// <summary>Whether <see cref="End"/> was called for a session.</summary>
    public bool HasEnded(long session) => _ended.Contains(session);

    /// <summary>Answers a recovery worker's linearizable read of a <see cref="LostNode"/>, below any chroot.</summary>
    /// <remarks>Only a client that may create the records of transactions there raises the alarm.</remarks>
    public bool ConfirmsLoss(ReadOnlySpan<byte> path, long session, Visibility caller)
    {
        var digits = path[(path.LastIndexOf((byte)'-') + 1)..];
        if (!path[..^digits.Length].EndsWith(LostNode)
            || !long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var value))
        {
            return false;
        }

        // In a pair, a later zxid may belong to the other ensemble.
        var seen = new Zxid(value);
        var isLost = seen > state.LastApplied || state.IsCutOff(seen);
        byte[] records = [.. path[..^(LostNode.Length + digits.Length)], .. "/grainkeeper/transactions"u8];
        if (isLost && (state.Standby is null || seen.Epoch <= state.LastApplied.Epoch)
            && state.Tree.TryFind(records, out var parent) && caller.Allows(parent.Acl, Permissions.Create))
        {
            Raise($"a prepared transaction, as session 0x{session:x} reports,", seen);
        }

        return isLost;
    }

    private void Raise(string witness, Zxid seen)
    {
        if (Alarm is null && !HasLossAfter(seen.Epoch))
        {
            _raisedIn = _checkedIn = state.LastApplied.Epoch;
            _alarm = $"{witness} has seen {seen}, which the servers lack: acknowledged writes may be lost";
        }
    }

    private bool HasLossAfter(Epoch epoch) => LineageNode.Read(state.Tree).MayHaveLost(epoch.Value)
        || LineageNode.ReadGaps(state.Tree).Concat(state.Standby?.Gaps ?? []).Any(gap => gap.Next > epoch);
}
