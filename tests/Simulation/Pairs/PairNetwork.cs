using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Simulation.Network;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The network of a pair: the links within each ensemble, and the long-distance link (the line) between the two ensembles. The line
/// delays and repeats some answers, and loses some requests until the faults end.
/// </summary>
public sealed class PairNetwork(EventLoop loop, SimRandom random, PairSimulation world) : UnreliableNetwork(loop)
{
    private readonly Dictionary<long, (PairServer From, long Ticket, PairServer To, Zxid? Acknowledged)> _questions = [];
    private readonly Dictionary<PairEnsemble, long> _stalledUntil = [];
    private (PairServer? Server, long Until) _delayed;
    private long _last;

    /// <summary>Whether the line between the ensembles is interrupted.</summary>
    public bool IsPartitioned { get; set; }

    /// <summary>Virtual time until which messages within an ensemble are lost, duplicated and reordered.</summary>
    public long MessageFaultsUntil { get; set; }

    /// <summary>Sends a message within an ensemble.</summary>
    public void Send(PairServer from, PairServer to, PeerMessage message)
    {
        if (to.Running && Passes(from, to))
        {
            var delay = from == _delayed.Server || to == _delayed.Server ? Math.Max(0, _delayed.Until - Loop.Now) : 0;
            var hasFault = Loop.Now < MessageFaultsUntil && world.MayFail && random.Chance(0.1);
            Deliver(from, to, message, delay + random.Between(200, 2_000), hasFault ? random : null);
        }
        else
        {
            Lose(from, to, random.Between(0, 200 * EventLoop.Millisecond));
        }
    }

    /// <summary>Runs an action in a server of the same ensemble, as a call does. Calls may be lost.</summary>
    public void Call(PairServer from, PairServer to, Action action, double loss = 0.01)
    {
        if (to.Running && Passes(from, to.Process) && !(world.IsFaulty && random.Chance(loss)))
        {
            Carry(from, to, random.Between(200, 2_000), () => to.Deliver(action), inOrder: false);
        }
    }

    /// <summary>Interrupts the connections of a server to the others of its ensemble.</summary>
    public void Isolate(PairServer server, long duration)
    {
        if (server.OtherTree is { } other)
        {
            Isolate(other, duration);
        }

        // If an isolated leader detects the isolation late, the other servers replace it while it still assumes that it leads.
        var isUnaware = random.Chance(0.5);
        foreach (var peer in server.Home.Servers.Where(s => s != server))
        {
            Cut(server, peer, Loop.Now + duration);
            Cut(peer, server, Loop.Now + duration);
            Lose(server, peer, isUnaware ? Math.Min(duration, 3 * EventLoop.Second) : random.Between(0, EventLoop.Second));
            Lose(peer, server, random.Between(0, isUnaware ? 10 * EventLoop.Millisecond : EventLoop.Second));
            ConnectAfter(duration, server, peer);
        }
    }

    /// <summary>Holds back the messages from and to a replica for a while. No connection breaks.</summary>
    public void Delay(PairServer replica, long duration) => _delayed = (replica, Loop.Now + duration);

    /// <summary>Drops the requests that one tree of one ensemble sends to the other ensemble, for a while. The other tree is not affected.</summary>
    public void Stall(PairEnsemble tree, long duration) => _stalledUntil[tree] = Loop.Now + duration;

    /// <summary>Passes a request to the other ensemble.</summary>
    public void Ask(PairServer from, PairServer to, ReplicaEffect.AskRemote question)
    {
        if (IsPartitioned || !to.Running || Loop.Now < _stalledUntil.GetValueOrDefault(from.Home))
        {
            // The request is lost. Sometimes the sender is notified of the failure at once, and sometimes it has to wait for its own timeout.
            if (random.Chance(0.7))
            {
                Loop.After(LineDelay(), () => from.Post(new ReplicaInput.RemoteAnswered(question.Ticket, default)));
            }

            return;
        }

        Loop.After(LineDelay(), () =>
        {
            if (from.RootState.Record is { } own && to.RootState.Record is { } other && own.Pair == other.Pair
                && !own.Key.Span.SequenceEqual(other.Key.Span))
            {
                // A claimed ensemble cannot verify the request.
                from.Post(new ReplicaInput.RemoteAnswered(question.Ticket, StandbyAnswer.NotInPair.Encode()));
            }
            else if (!IsPartitioned && !(world.IsFaulty && random.Chance(0.01)))
            {
                var isPosition = StandbyQuestion.Decode(question.Question.Span) is StandbyQuestion.Position;
                _questions.Add(++_last, (from, question.Ticket, to, isPosition ? to.Home.History.Acknowledged : null));
                to.Post(new ReplicaInput.RemoteAsked(_last, question.Question));
            }
        });
    }

    /// <summary>Passes an answer to the other ensemble, sometimes late or twice.</summary>
    public void Answer(PairServer from, ReplicaEffect.AnswerRemote answer)
    {
        if (!_questions.Remove(answer.Ticket, out var question) || question.To != from)
        {
            return;
        }

        if (question.Acknowledged is { } acknowledged)
        {
            PairChecker.CheckPosition(from, StandbyAnswer.Decode(answer.Answer), acknowledged);
        }

        var copies = IsPartitioned ? 0 : random.Chance(0.05) ? 2 : 1;
        for (var i = 0; i < copies; i++)
        {
            Loop.After(random.Chance(0.03) ? random.Between(0, 5 * EventLoop.Second) : LineDelay(), () => question.From.Post(new ReplicaInput.RemoteAnswered(question.Ticket, answer.Answer)));
        }
    }

    /// <summary>Connects a started server.</summary>
    public void Started(PairServer server)
    {
        foreach (var peer in server.Home.Servers.Where(s => s != server))
        {
            ConnectAfter(random.Between(0, 20 * EventLoop.Millisecond), server, peer);
        }
    }

    /// <summary>Notifies the others of a server's end.</summary>
    public void Ended(PairServer server)
    {
        foreach (var peer in server.Home.Servers.Where(s => s != server))
        {
            Lose(peer, server, random.Between(0, 5 * EventLoop.Millisecond));
        }
    }

    private void Lose(PairServer from, PairServer to, long delay)
    {
        var link = LinkOf(from, to);
        if (link.IsLossReported)
        {
            return;
        }

        link.IsLossReported = true;
        Loop.After(delay, () =>
        {
            link.IsLossReported = false;
            world.Trace.Write("net", $"{from.Name} → {to.Name} is broken");
            from.PeerLost(to.Id);
        });
    }

    private long LineDelay() => random.Between(20 * EventLoop.Millisecond, 60 * EventLoop.Millisecond);
}
