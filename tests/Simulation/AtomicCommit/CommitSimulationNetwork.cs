using System.Buffers;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>An unreliable network between processes.</summary>
internal sealed class CommitSimulationNetwork(EventLoop loop, SimRandom random, CommitSimulationProfile profile, CommitSimulationStatistics statistics, Func<TransactionRole, CommitSimulationNode> place) : VirtualNetwork(loop)
{
    /// <summary>Whether it still loses, duplicates and delays messages.</summary>
    public bool Hostile { get; set; } = true;

    /// <summary>If set, it delivers all messages instead. It receives the destination and the message.</summary>
    public Action<CommitSimulationNode, TransactionEnvelope>? Carrier { get; set; }

    /// <summary>Sends a message.</summary>
    public void Send(CommitSimulationNode from, TransactionEnvelope envelope)
    {
        var to = place(envelope.To);
        if (Carrier is not null)
        {
            Carrier(to, envelope);
            return;
        }

        statistics.Messages++;
        statistics.Recoveries += envelope.Message is TransactionMessage.StateRequest or TransactionMessage.Phase1A ? 1 : 0;
        if (from != to && (!Passes(from, to) || (Hostile && random.Chance(profile.Loss))))
        {
            statistics.Lost++;
            return;
        }

        var wire = RoundTrip(envelope);
        Deliver(from, to, wire);
        if (Hostile && random.Chance(profile.Duplicates))
        {
            Deliver(from, to, wire);
        }
    }

    private void Deliver(CommitSimulationNode from, CommitSimulationNode to, TransactionEnvelope envelope)
    {
        var delay = from == to ? 1
            : Hostile && random.Chance(profile.Stragglers) ? random.Between(50, profile.Lateness)
            : random.Between(50, profile.MaxDelay);
        Carry(from, to, delay, () => to.Receive(envelope), inOrder: false, anyIncarnation: true);
    }

    private TransactionEnvelope RoundTrip(TransactionEnvelope envelope)
    {
        if (!profile.UseCodecs)
        {
            return envelope;
        }

        var buffer = new ArrayBufferWriter<byte>(256);
        TransactionMessageCodec.Encode(buffer, envelope);
        return TransactionMessageCodec.Decode(buffer.WrittenMemory);
    }
}
