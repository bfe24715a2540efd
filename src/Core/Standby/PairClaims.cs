using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Stops a rebuilt ensemble from serving beside its partner. With empty disks it knows of no pair, but clients still
/// name both. So the partner claims it, and it becomes <see cref="PairRole.Detached"/>: it keeps its data, refuses
/// clients, and permits nothing. Only the root tree takes part.
/// </summary>
/// <remarks>
/// A claim is the pair's record without keys, signed with the ensemble's secret unless that is derived from the
/// clusterId. The receiver permits nothing, because it may have been promoted before its loss. Before a claim, only the
/// configuration distinguishes a rebuilt ensemble from a new one. So "follow" requires standby.required or
/// explicitFounding on every server before it forms a pair.
/// </remarks>
internal sealed class PairClaims(
    PairContext pair, ZabPeer peer, TreeLineage lineage, RemoteCalls calls, ReadOnlyMemory<byte> secret)
{
    /// <summary>The minimum time between two claims, in ms.</summary>
    private const int Interval = 1_000;

    /// <summary>The time in ms for which a received claim counts. A silent server delays the next by 10 s.</summary>
    private const int Lifetime = 30_000;

    /// <summary>The greatest difference of the wall clocks, in ms. It limits the replay of a recorded claim.</summary>
    private const int MaxAge = 3_600_000;

    private (StandbyRecord Record, long Until)? _received;
    private long _nextClaim = long.MinValue;

    /// <summary>The record that this ensemble must store instead of serving clients; otherwise null.</summary>
    public StandbyRecord? Due =>
        _received is var (record, until) && pair.Now.Monotonic < until && WasNeverPaired ? record : null;

    /// <summary>
    /// An ensemble that has left a pair has a lineage, unless it did so with 0.3.0. Histories of that version are not
    /// original.
    /// </summary>
    private bool WasNeverPaired => pair is { IsRoot: true, IsPaired: false } && lineage.Lineage.Id == 0
        && (peer.HistoryId.IsOriginal || peer.LastLogged == Zxid.Zero);

    /// <summary>Claims the other ensemble, because one of its servers does not know the pair.</summary>
    public void Send()
    {
        if (!pair.IsRoot || pair.Record is not { IsComplete: true } own || pair.Now.Monotonic < _nextClaim)
        {
            return;
        }

        _nextClaim = pair.Now.Monotonic + Interval;
        var record = own with { IsSecond = !own.IsSecond, Forks = [], Key = default, SessionKey = default };
        for (var i = 0; i < own.Remote.Servers.Count; i++)
        {
            calls.Ask(i, new StandbyQuestion.Claim(record, pair.Now.Wall), pair.Now.Monotonic, static _ => { });
        }
    }

    /// <summary>Notes a claim that the host has authenticated. A server without a leader keeps it too.</summary>
    public void Receive(StandbyQuestion.Claim claim)
    {
        if (WasNeverPaired && claim.Time > pair.Now.Wall - MaxAge && claim.Time < pair.Now.Wall + MaxAge)
        {
            // This ensemble may have been promoted before it lost its data. With another key it permits nothing.
            byte[] purpose = [.. "claimed pair "u8, .. BitConverter.GetBytes(claim.Pair)];
            var record = claim.Record.Detach() with { Key = HMACSHA256.HashData(secret.Span, purpose) };
            _received = (record, pair.Now.Monotonic + Lifetime);
        }
    }
}
