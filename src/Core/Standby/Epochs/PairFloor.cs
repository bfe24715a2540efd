using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// On a leader of the active ensemble: reaches the <see cref="EpochFloor"/>. The standby's root tree moves to the new
/// range of epochs first, and no tree passes the root tree. So a promotion at any moment uses later epochs in all
/// trees. The leader serves while it waits.
/// </summary>
internal sealed class PairFloor(PairServices services)
{
    /// <summary>The minimum time in ms between two requests to the standby.</summary>
    private const int AskInterval = 250;

    // The epoch whose range each server of the standby has reached.
    private readonly Dictionary<ServerId, Epoch> _reached = [];
    private long _nextAsk = long.MinValue;

    /// <summary>Asks the standby or ends the leadership, if the floor needs that.</summary>
    public void Continue(StandbyRecord record)
    {
        var (pair, floor) = (services.Pair, services.Lineage.Floor);
        if (floor <= services.Peer.CurrentEpoch || !record.IsComplete || record.AwaitsReturn)
        {
            return;
        }

        // A step within one range would look like the restore of a server's data.
        var target = pair.IsRoot ? record.ActiveEpoch(record.GenerationOf(floor) + 1) : pair.Root.Epoch;
        var servers = record.Remote.Servers;
        var hasMoved = servers.Count(s => _reached.GetValueOrDefault(s.Id) >= target) > servers.Count / 2;
        if (pair.IsRoot ? hasMoved : target >= floor)
        {
            services.Lineage.Demand(new(target, $"{EpochFloor.Path} requires a later epoch after a restore"));
        }
        else if (pair.IsRoot && pair.Now.Monotonic >= _nextAsk)
        {
            Ask(record, target);
        }
    }

    private void Ask(StandbyRecord record, Epoch target)
    {
        var (now, last) = (services.Pair.Now.Monotonic, services.Peer.LastLogged);
        _nextAsk = now + AskInterval;

        // This leader has the permission, and its standby may copy more while the request is on its way.
        var beyond = new Zxid(last.Value | uint.MaxValue);
        var question = new StandbyQuestion.Permission(record.Pair, record.Generation, beyond, record.LastPromotion);
        foreach (var (index, server) in record.Remote.Servers.Index())
        {
            services.Calls.Ask(index, question with { Epoch = target }, now, answer =>
            {
                if (answer is StandbyAnswer.Permitted)
                {
                    _reached[server.Id] = target;
                }
            });
        }
    }
}
