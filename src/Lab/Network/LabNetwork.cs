using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Network;

/// <summary>
/// Delivers messages between all processes of a scenario, and records them in the trace. A message takes a few milliseconds, depending on the seed. A message
/// is lost if the scenario drops it, if it crosses a partition, or if its receiver is not running.
/// </summary>
internal sealed class LabNetwork(EventLoop loop, SimRandom random, TraceRecorder trace) : VirtualNetwork(loop, spacing: 1)
{
    private const long MinDelay = 800;
    private const long MaxDelay = 3_000;

    /// <summary>The time after which servers detect a partition.</summary>
    private const long PartitionDetectionTime = EventLoop.Second;

    private readonly Dictionary<string, INetworkEndpoint> _ends = [];
    private readonly Dictionary<(string From, string To), long> _slow = [];
    private readonly List<DropRule> _drops = [];

    internal void Attach(INetworkEndpoint end) => _ends.Add(end.Name, end);

    internal void Drop(DropRule rule) => _drops.Add(rule);

    internal void SetDelay(string from, string to, long delay) => _slow[(from, to)] = delay;

    /// <summary>Sends a message; <paramref name="deliver"/> runs when it arrives.</summary>
    internal void Send(INetworkEndpoint from, INetworkEndpoint to, MessageFamily family, string label, bool routine, Action deliver)
    {
        var message = trace.Send(from.Name, to.Name, family, label, routine);
        if (_drops.Exists(r => r.Takes(from.Name, to.Name, label, routine)))
        {
            _drops.RemoveAll(r => r.IsUsedUp);
            Lose("lost", 20 * EventLoop.Millisecond);
        }
        else if (!to.Running)
        {
            Lose($"{to.Name} is down", EventLoop.Millisecond);
        }
        else if (!Passes(from, to))
        {
            Lose("cut off", PartitionDetectionTime);
        }
        else
        {
            Carry(from, to, Delay() + _slow.GetValueOrDefault((from.Name, to.Name)), Arrive, () => trace.Lost(message, $"{to.Name} is down"));
        }

        void Arrive()
        {
            if (Passes(from, to))
            {
                trace.Arrived(message);
                deliver();
            }
            else
            {
                Lose("cut off", PartitionDetectionTime);
            }
        }

        void Lose(string because, long reportedAfter)
        {
            trace.Lost(message, because);
            ReportLoss(from, to, reportedAfter);
        }
    }

    /// <summary>Divides the network into groups that cannot reach each other. A process in no group can reach all others.</summary>
    internal void Partition(IReadOnlyList<IReadOnlyList<string>> groups)
    {
        trace.AddPartition("partition: " + string.Join(" | ", groups.Select(g => string.Join(' ', g))), groups);
        base.Heal();
        Partition([.. groups.Select(g => g.Select(name => _ends[name]).ToArray())]);
    }

    public override void Heal()
    {
        trace.AddPartition("the network is healed", []);
        VirtualServer[] servers = [.. _ends.Values.OfType<VirtualServer>()];
        var parted = servers.SelectMany((a, i) => servers.Skip(i + 1).Where(b => !Passes(a, b)).Select(b => (a, b))).ToList();
        base.Heal();
        _slow.Clear();
        foreach (var (a, b) in parted)
        {
            Break(a, b);
            ConnectAfter(Delay(), a, b);
        }
    }

    /// <summary>Connects a started process with its peers, in both directions.</summary>
    internal void Started(INetworkEndpoint end)
    {
        foreach (var peer in _ends.Values.Where(p => p != end))
        {
            ForgetLosses(peer, end);
            if (end is VirtualServer started && peer is VirtualServer { Running: true } server)
            {
                var incarnation = end.Incarnation;
                Loop.After(Delay(), () =>
                {
                    if (CanTalk(server, started) && started.Incarnation == incarnation)
                    {
                        server.PeerConnected(started.Id);
                    }
                });
            }
        }
    }

    /// <summary>Handles the end of a process: its peers detect the closed connections, except those behind a partition.</summary>
    internal void Ended(INetworkEndpoint end)
    {
        foreach (var peer in _ends.Values.Where(p => p.Running && p != end && Passes(p, end)))
        {
            ReportLoss(peer, end, Delay());
        }
    }

    protected override void Connect(VirtualServer a, VirtualServer b)
    {
        ForgetLosses(a, b);
        base.Connect(a, b);
    }

    /// <summary>Reports the loss of a message between servers as a broken connection, which both sides detect some time later. Whether they can connect again depends on the network.</summary>
    private void ReportLoss(INetworkEndpoint from, INetworkEndpoint to, long delay)
    {
        var networkLink = LinkOf(from, to);
        if (from is not VirtualServer sender || to is not VirtualServer receiver || networkLink.IsLossReported)
        {
            return;
        }

        networkLink.IsLossReported = true;
        Loop.After(delay, () =>
        {
            networkLink.IsLossReported = false;
            Break(sender, receiver);
            if (receiver.Running && Passes(from, to))
            {
                ConnectAfter(Delay(), sender, receiver);
            }
            else
            {
                // The loss is reported only once until the servers can connect again.
                networkLink.IsLossReported = true;
            }
        });
    }

    private void ForgetLosses(INetworkEndpoint a, INetworkEndpoint b) => LinkOf(a, b).IsLossReported = LinkOf(b, a).IsLossReported = false;

    private static void Break(VirtualServer a, VirtualServer b)
    {
        a.PeerLost(b.Id);
        b.PeerLost(a.Id);
    }

    private long Delay() => random.Between(MinDelay, MaxDelay);
}

/// <summary>Drops the next messages in one direction.</summary>
/// <param name="from">The sender.</param>
/// <param name="to">The receiver.</param>
/// <param name="word">A text that their label must contain; empty for any message except heartbeats.</param>
/// <param name="count">The number of messages.</param>
internal sealed class DropRule(string from, string to, string word, int count)
{
    private int _left = count;

    /// <summary>Whether the rule has dropped its full number of messages.</summary>
    internal bool IsUsedUp => _left == 0;

    /// <summary>Whether to drop this message.</summary>
    internal bool Takes(string sender, string receiver, string label, bool routine)
    {
        var matches = _left > 0 && sender == from && receiver == to && (word.Length > 0 ? label.Contains(word, StringComparison.OrdinalIgnoreCase) : !routine);
        _left -= matches ? 1 : 0;
        return matches;
    }
}
