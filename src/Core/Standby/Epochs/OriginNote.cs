using System.Globalization;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Keeps <see cref="OriginEvidence"/> in the <see cref="LineageNode"/>, as the field <c>origin=ID,COPY,WITNESS</c>.
/// </summary>
internal static class OriginNote
{
    /// <summary>The start of the field.</summary>
    public const string Prefix = "origin=";

    private const int NoWitness = -1;

    /// <summary>Returns the evidence of a state. A detached standby ignores the note that it has copied.</summary>
    public static OriginEvidence Read(ReplicaState state)
    {
        var evidence = LineageNode.ReadOrigin(state.Tree)?[Prefix.Length..].Split(',') is [var id, var copy, var server]
            && long.TryParse(id, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var value)
            && long.TryParse(copy, CultureInfo.InvariantCulture, out var number) && number == CopyOf(state)
            && int.TryParse(server, CultureInfo.InvariantCulture, out var witness) && witness <= ServerId.Max
            ? new OriginEvidence(new HistoryId(value), witness < 0 ? null : new ServerId(witness))
            : default;
        return state.Standby is { } record
            ? evidence with { OfPair = HistoryId.From(BitConverter.GetBytes(record.Pair ^ (record.IsSecond ? 2 : 0))) }
            : evidence;
    }

    /// <summary>On the leader: returns the field that its learners of 0.3.0 need; null if the tree has it.</summary>
    public static string? FindMissing(ReplicaState state, ZabPeer peer)
    {
        if (!peer.HistoryId.IsOriginal || peer.Learners.Where(l => l.LacksOrigin).ToList() is not [_, ..] outdated)
        {
            return null;
        }

        var known = Read(state);
        var witness = outdated.Where(l => l.IsWitness).Max(l => (ServerId?)l.Server) ?? known.Witness;
        return known.Noted == peer.HistoryId && known.Witness == witness ? null : string.Create(
            CultureInfo.InvariantCulture, $"{Prefix}{peer.HistoryId},{CopyOf(state)},{witness?.Value ?? NoWitness}");
    }

    private static long CopyOf(ReplicaState state) => LineageNode.Read(state.Tree).With(state.Standby).Copy;
}
