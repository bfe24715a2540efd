using System.Globalization;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Reads <see cref="OriginEvidence"/> from the field <c>origin=ID,COPY,WITNESS</c> of the <see cref="LineageNode"/>.
/// Versions up to 0.10.0 have stored it for learners of 0.3.0, whose disks have no identity.
/// </summary>
internal static class OriginNote
{
    /// <summary>The start of the field.</summary>
    public const string Prefix = "origin=";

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

    private static long CopyOf(ReplicaState state) => LineageNode.Read(state.Tree).With(state.Standby).Copy;
}
