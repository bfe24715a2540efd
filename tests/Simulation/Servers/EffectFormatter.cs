using GrainKeeper.Common;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Servers;

/// <summary>Formats inputs and effects for the trace.</summary>
internal static class EffectFormatter
{
    /// <summary>Formats an input.</summary>
    public static string Of(ReplicaInput input) => input switch
    {
        ReplicaInput.Zab { Input: ZabInput.MessageReceived received } =>
            $"receives from {received.From}: {Of(received.Envelope)}",
        ReplicaInput.Zab { Input: ZabInput.LogRead read } => $"has read {read.Txns?.Count.ToString() ?? "no"} transactions",
        ReplicaInput.Zab zab => WithoutWitness($"{zab.Input}"),
        ReplicaInput.ClientFrames frames => $"takes {frames.Frames.Count} frames of connection {frames.Connection}",
        _ => $"{input}",
    };

    /// <summary>Formats an effect.</summary>
    public static string Of(Effect effect) => effect switch
    {
        ZabEffect.Send send => $"send to {send.To}: {Of(send.Envelope)}",
        ZabEffect.Append append => $"append {append.Txns[0].Zxid}…{append.Txns[^1].Zxid} as token {append.Token}",
        ZabEffect.SnapshotInstallChunk chunk => $"write {chunk.Data.Length} bytes of a received state",
        ReplicaEffect.SendToClient send => $"{send.Bytes.Length} bytes to connection {send.Connection}",
        ReplicaEffect.SnapshotChunk chunk => $"{chunk.Data.Length} bytes of a snapshot at {chunk.Zxid}{(chunk.Last ? ", the last" : "")}",
        ReplicaEffect.AskRemote ask => $"asks {ask.Server + 1}: {StandbyQuestion.Decode(ask.Question.Span)}",
        _ => $"{effect}",
    };

    private static string Of(ZabEnvelope envelope) => $"[{envelope.Channel}.{envelope.Sequence}] " + envelope.Message switch
    {
        ZabMessage.Proposals proposals => $"Proposals {proposals.Txns[0].Zxid}…{proposals.Txns[^1].Zxid}, committed {proposals.Committed}",
        ZabMessage.Application application => $"Application {application.Payload.Length} bytes",
        ZabMessage.SnapshotChunk chunk => $"SnapshotChunk {chunk.Index}, {chunk.Data.Length} bytes{(chunk.Last ? ", the last" : "")}",
        ZabMessage.HistoryPart part => $"HistoryPart of {part.Txns.Count} transactions after {part.Common}",
        _ => WithoutWitness($"{envelope.Message}"),
    };

    /// <summary>Omits what only witnesses set, so that the traces of ensembles without one do not change.</summary>
    private static string WithoutWitness(string text) =>
        text.Replace(", Witness = False", "", StringComparison.Ordinal).Replace(", LogStart = 0x0", "", StringComparison.Ordinal).Replace(" LogStart = 0x0", "", StringComparison.Ordinal);
}
