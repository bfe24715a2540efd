using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks the guarantees of a stream between two servers, whatever happens to its connections. Messages arrive complete, once and in order. A message may be
/// missing only if the sender was notified of a possible loss before it sent the next message.
/// </summary>
public sealed class StreamChecker
{
    private readonly Dictionary<(ServerId From, ServerId To, string Stream), Flow> _flows = [];

    /// <summary>The number of received messages.</summary>
    public long Messages { get; private set; }

    /// <summary>The number of lost messages, of which the senders were notified.</summary>
    public long Missing { get; private set; }

    /// <summary>Records a sent message.</summary>
    public void Sent(ServerId from, ServerId to, string stream, ReadOnlyMemory<byte> message) => FlowOf(from, to, stream).Sent.Add(message);

    /// <summary>Records that the sender was notified of possible losses up to now.</summary>
    public void MayBeMissing(ServerId from, ServerId to, string stream)
    {
        var flow = FlowOf(from, to, stream);
        flow.KnownTo = flow.Sent.Count;
    }

    /// <summary>Checks a received message.</summary>
    public void Arrived(ServerId from, ServerId to, string stream, ReadOnlyMemory<byte> message)
    {
        var flow = FlowOf(from, to, stream);
        var first = flow.Next;
        while (flow.Next == flow.Sent.Count || !flow.Sent[flow.Next].Span.SequenceEqual(message.Span))
        {
            if (flow.Next >= flow.KnownTo)
            {
                throw new PropertyViolatedException(
                    "streams are in order",
                    $"a message of {message.Length} bytes from server {from} to {to} in stream {stream} is not the next one, {first}, nor one before {flow.KnownTo}, up to where the sender knows of losses");
            }

            flow.Next++;
            Missing++;
        }

        flow.Sent[flow.Next++] = default;
        Messages++;
    }

    private Flow FlowOf(ServerId from, ServerId to, string stream)
    {
        if (!_flows.TryGetValue((from, to, stream), out var flow))
        {
            _flows.Add((from, to, stream), flow = new Flow());
        }

        return flow;
    }

    private sealed class Flow
    {
        public List<ReadOnlyMemory<byte>> Sent { get; } = [];

        public int Next { get; set; }

        public int KnownTo { get; set; }
    }
}
