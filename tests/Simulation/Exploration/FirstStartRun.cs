using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>
/// Empty servers with trees and the shipped options start for the first time. Before any effect of a replica, that
/// server or all of them can lose power. The rest must never look like a loss: all serve without an operator's order.
/// </summary>
internal sealed class FirstStartRun : SimEnsemble
{
    private readonly Schedule _schedule;

    private FirstStartRun(int servers, Schedule schedule, EventLoop loop, Action<string>? listener)
        : base(new() { Participants = servers, Clients = 0 }, loop, new Trace(loop, listener), new SimRandom(1), null)
    {
        (_schedule, Committing) = (schedule, false);
        var list = Enumerable.Range(1, servers).Select(id => $"server.{id}=s{id}:2888:3888:participant");
        Options = new ReplicaOptions
        {
            Secret = Options.Secret,
            Zab = ShippedOptions.Zab,
            Membership = Encoding.UTF8.GetBytes(string.Join('\n', list)),
        };
        Servers.AddRange(Enumerable.Range(1, servers).Select(id => new Server(id, this)));
    }

    /// <summary>Starts three servers together, and a majority of three or five before the others.</summary>
    public static void Run(Schedule schedule, Action<string>? listener)
    {
        foreach (var (servers, first) in new[] { (3, 3), (3, 2), (5, 3) })
        {
            new FirstStartRun(servers, schedule, new(), listener).Found(first);
        }
    }

    private static bool HasPublished(SimServer server) =>
        server.Status is { Serving: true, LastCommitted.Counter: > 0 };

    private void Found(int first)
    {
        Servers[..first].ForEach(s => s.Start());
        Await("a majority serves", () => Servers.Count(HasPublished) >= first);
        Servers.ForEach(s => s.Start());
        Await("all serve", () => Servers.TrueForAll(HasPublished));
        if (Servers.Find(s => s.Image.Loss != default) is { } server)
        {
            throw new PropertyViolatedException("a first start is no loss", $"{server.Name} has {server.Image.Loss}");
        }
    }

    private void Await(string goal, Func<bool> isReached)
    {
        var end = Loop.Now + (10 * Schedule.LongTime);
        while (!isReached())
        {
            if (!Loop.RunNext(end))
            {
                var reasons = Servers.Select(s => s.Status?.LeadershipObstacle).OfType<string>();
                throw new PropertyViolatedException("every run ends", $"{goal}: {string.Join("; ", reasons)}");
            }
        }
    }

    private sealed class Server(int id, FirstStartRun run) : SimServer(new ServerId(id), run, new SimRandom((ulong)id))
    {
        protected override void Before(Effect effect)
        {
            var crash = effect is ElectionEffect
                ? Deviations.None
                : run._schedule.Choose(Deviations.Restart | Deviations.Outage);
            if (crash == Deviations.None)
            {
                return;
            }

            // After an outage, the servers that were still missing start together with the others.
            run.Trace.Write(Name, $"DEVIATION {crash} before {effect}");
            foreach (var server in crash == Deviations.Outage ? run.Servers : [this])
            {
                server.Crash();
                run.Loop.After(0, server.Start);
            }
        }
    }
}
