using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica;

/// <summary>
/// The options with which a server runs its cores. The laboratory, the simulator and the tests start from them too, so
/// they run the protocol that users run.
/// </summary>
internal static class ShippedOptions
{
    /// <summary>The options of ZAB in a server whose configuration sets none. They lack the identity.</summary>
    public static ZabOptions Zab { get; } = new() { LearnsSilence = true, ThriftyDelay = 16 };

    /// <summary>Returns the options for one load of a replica.</summary>
    /// <param name="options">The options of the server.</param>
    /// <param name="tree">The name of the tree.</param>
    /// <param name="random">An identity that no other load has used.</param>
    public static ReplicaOptions For(ReplicaOptions options, string tree, HistoryId random)
    {
        // Only root counts as original: servers of 0.3.0 may have stored another tree without its identity.
        var id = random.WithOriginal(tree == "root");

        // A batch must fit into one message with the headers of its transactions.
        var batch = Math.Min(options.Zab.MaxBatchBytes, ZabEnvelopeCodec.MaxTxnPayload / 4);
        return options with { Tree = tree, Zab = options.Zab with { NewHistoryId = id, MaxBatchBytes = batch } };
    }
}
