using System.Runtime.InteropServices;
using System.Security.Cryptography;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>Derives the identity of a history from imported data, because each server runs its own import.</summary>
internal static class ImportIdentity
{
    public static HistoryId Of(ReplicaState state)
    {
        ReadOnlySpan<long> facts = [state.LastApplied.Value, state.Tree.Count, state.Tree.DataBytes];
        return HistoryId.From(SHA256.HashData(MemoryMarshal.AsBytes(facts)));
    }
}
