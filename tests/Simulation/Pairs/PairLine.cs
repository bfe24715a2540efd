using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The long-distance link between two ensembles. It delays and repeats some answers, and loses some requests until the
/// faults end.
/// </summary>
internal sealed class PairLine(SimRandom random, PairSimulation world)
{
    private readonly Dictionary<long, (PairServer From, long Ticket, PairServer To, Zxid? Acknowledged)> _questions =
        [];
    private readonly Dictionary<PairEnsemble, long> _stalledUntil = [];
    private long _last;

    /// <summary>Whether the line between the ensembles is interrupted.</summary>
    public bool IsPartitioned { get; set; }

    private EventLoop Loop => world.Loop;

    /// <summary>
    /// Drops the requests that one tree of one ensemble sends to the other ensemble, for a while. The other tree is
    /// not affected.
    /// </summary>
    public void Stall(PairEnsemble tree, long duration) => _stalledUntil[tree] = Loop.Now + duration;

    /// <summary>Passes a request to the other ensemble.</summary>
    public void Ask(PairServer from, PairServer to, ReplicaEffect.AskRemote question)
    {
        if (IsPartitioned || !to.Running || Loop.Now < _stalledUntil.GetValueOrDefault(from.Home))
        {
            // The request is lost. Sometimes the sender is notified of the failure at once, and sometimes it has to
            // wait for its own timeout.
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
            Loop.After(
                random.Chance(0.03) ? random.Between(0, 5 * EventLoop.Second) : LineDelay(),
                () => question.From.Post(new ReplicaInput.RemoteAnswered(question.Ticket, answer.Answer)));
        }
    }

    private long LineDelay() => random.Between(20 * EventLoop.Millisecond, 60 * EventLoop.Millisecond);
}
