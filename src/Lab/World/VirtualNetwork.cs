namespace GrainKeeper.Lab.World;

/// <summary>
/// Delivers messages between processes in virtual time. Each direction between two processes is a separate link, which can be cut. The subclasses in the
/// simulator and the laboratory add further losses and delays, and report losses to the servers.
/// </summary>
/// <param name="loop">Virtual time.</param>
/// <param name="spacing">The minimum interval between the arrivals of two messages on a link.</param>
internal abstract class VirtualNetwork(EventLoop loop, long spacing = 0)
{
    private readonly Dictionary<Direction, NetworkLink> _links = [];

    /// <summary>Virtual time.</summary>
    protected EventLoop Loop => loop;

    /// <summary>Whether messages currently get from one process to another.</summary>
    public bool Passes(INetworkEndpoint from, INetworkEndpoint to) => LinkOf(from, to).CutUntil <= loop.Now;

    /// <summary>Whether two processes are running and can reach each other.</summary>
    public bool CanTalk(INetworkEndpoint a, INetworkEndpoint b) => a.Running && b.Running && Passes(a, b) && Passes(b, a);

    /// <summary>Blocks one direction until a time, or until the network is healed.</summary>
    public void Cut(INetworkEndpoint from, INetworkEndpoint to, long until = long.MaxValue)
    {
        var networkLink = LinkOf(from, to);
        networkLink.CutUntil = Math.Max(networkLink.CutUntil, until);
    }

    /// <summary>Blocks all messages between the groups.</summary>
    public void Partition(params IReadOnlyCollection<INetworkEndpoint>[] groups)
    {
        foreach (var group in groups)
        {
            foreach (var other in groups.Where(g => g != group).SelectMany(g => g))
            {
                foreach (var end in group)
                {
                    Cut(end, other);
                }
            }
        }
    }

    /// <summary>Removes all blocks.</summary>
    public virtual void Heal()
    {
        foreach (var networkLink in _links.Values)
        {
            networkLink.CutUntil = 0;
        }
    }

    /// <summary>Returns the link from one process to another.</summary>
    protected NetworkLink LinkOf(INetworkEndpoint from, INetworkEndpoint to)
    {
        if (!_links.TryGetValue(new(from, to), out var networkLink))
        {
            _links[new(from, to)] = networkLink = new NetworkLink();
        }

        return networkLink;
    }

    /// <summary>Delivers a message.</summary>
    /// <param name="from">The sender.</param>
    /// <param name="to">The receiver.</param>
    /// <param name="delay">The minimum delay.</param>
    /// <param name="arrive">Called when the message arrives.</param>
    /// <param name="miss">Called if the receiver no longer runs.</param>
    /// <param name="inOrder">Whether the message arrives after those sent before it on its link.</param>
    /// <param name="anyIncarnation">Whether a process that was restarted in the meantime also receives it.</param>
    protected void Carry(INetworkEndpoint from, INetworkEndpoint to, long delay, Action arrive, Action? miss = null, bool inOrder = true, bool anyIncarnation = false)
    {
        var (arrival, incarnation) = (PlanArrival(from, to, delay, inOrder), to.Incarnation);
        loop.At(arrival, () => (to.Running && (anyIncarnation || to.Incarnation == incarnation) ? arrive : miss)?.Invoke());
    }

    /// <summary>Returns the time at which a message arrives. Later messages in order cannot overtake it.</summary>
    protected long PlanArrival(INetworkEndpoint from, INetworkEndpoint to, long delay, bool inOrder)
    {
        var link = inOrder ? LinkOf(from, to) : null;
        var arrival = loop.Now + delay;
        return link is null ? arrival : link.LastArrival = Math.Max(arrival, link.LastArrival + spacing);
    }

    /// <summary>Notifies two servers after a delay that they are connected, if they can reach each other then.</summary>
    protected void ConnectAfter(long delay, VirtualServer a, VirtualServer b) => loop.After(delay, () =>
    {
        if (CanTalk(a, b))
        {
            Connect(a, b);
        }
    });

    /// <summary>Notifies two servers that they are connected.</summary>
    protected virtual void Connect(VirtualServer a, VirtualServer b)
    {
        a.PeerConnected(b.Id);
        b.PeerConnected(a.Id);
    }

    private readonly record struct Direction(INetworkEndpoint From, INetworkEndpoint To);
}

/// <summary>A sender and receiver of messages: a process that can end and start again.</summary>
internal interface INetworkEndpoint
{
    /// <summary>Its name.</summary>
    string Name { get; }

    /// <summary>Whether it is running.</summary>
    bool Running { get; }

    /// <summary>The number of its starts.</summary>
    int Incarnation { get; }
}

/// <summary>The link from one process to another in a <see cref="VirtualNetwork"/>.</summary>
internal sealed class NetworkLink
{
    /// <summary>The time until which messages are blocked; <see cref="long.MaxValue"/> in a partition.</summary>
    public long CutUntil { get; set; }

    /// <summary>The arrival time of the last message that is delivered in order.</summary>
    public long LastArrival { get; set; }

    /// <summary>Whether a loss was or will be reported. Further losses are not reported.</summary>
    public bool IsLossReported { get; set; }
}
