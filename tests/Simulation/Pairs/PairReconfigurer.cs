using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// An operator who adds, removes and replaces servers of the serving ensemble, regardless of faults. Some requests are
/// unsafe, and the product must refuse them. Outside a pair the operator finally restores the original list.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairReconfigurer(PairSimulation world, SimRandom random) : PairSession(0, world, random)
{
    private const long Second = EventLoop.Second;

    private readonly HashSet<PairServer> _new = [];
    private IReadOnlyList<ServerEntry> _requested = [];
    private bool _isTreeListed;
    private bool _isListCertain;
    private long _nextAt;

    /// <summary>Outside a pair: whether the list may differ from the original one, now or later.</summary>
    public bool IsPending { get; private set; } = world.Has(Features.Reconfiguration);

    private bool LosesDisks => World.Has(Features.EmptiedDisk | Features.ForeignDisk | Features.DamagedFiles);

    /// <summary>Creates the request that replaces the server list.</summary>
    public static ClientRequest Request(IEnumerable<ServerEntry> servers) => new()
    {
        Type = OpCode.Reconfig,
        Body = RequestBodies.Reconfig(null, null, string.Join(',', servers.Select(s => $"server.{s.Id}={s}")), -1),
    };

    /// <inheritdoc/>
    protected override ClientRequest? Next()
    {
        // A recovery of the root tree can lose the entry. A real server then stops the tree, but here it keeps running.
        _isTreeListed &= World.IsPaired || ConnectedTo is not { ListedTrees: [] };
        if (World.Has(Features.Trees) && !_isTreeListed)
        {
            return new ClientRequest { Type = OpCode.Create, Path = "/zookeeper/trees/t" };
        }

        if (World.Loop.Now < _nextAt || (World.IsPaired ? !IsWorking || !World.MayFail : !IsWorking && !IsPending))
        {
            return null;
        }

        var ensemble = ConnectedTo!.Home;
        _nextAt = World.Loop.Now + (!IsWorking || Random.Chance(0.3) ? Second / 10 : Random.Between(0, 4 * Second));
        _requested = !IsWorking ? Restore(ensemble) : Random.Chance(0.25) ? ChangeAny(ensemble) : ChangeOne(ensemble);
        (IsPending, _isListCertain) = (true, false);
        if (World.IsPaired && Random.Chance(0.1))
        {
            // The standby misses the change, and may be promoted without it.
            World.Line.Stall(ensemble.Other, Random.Between(Second, 4 * Second));
            World.Disturb();
        }

        return Request(_requested);
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        if (request.Type == OpCode.Create)
        {
            _isTreeListed = header.Error is ErrorCode.Ok or ErrorCode.NodeExists;
            return;
        }

        _isListCertain = header.Error == ErrorCode.Ok;
        var ensemble = ConnectedTo!.Home;
        IsPending = !_isListCertain || !_requested.SequenceEqual(ensemble.List);
        if (_isListCertain && IsPending)
        {
            var isAnyNew = _requested.Any(s => Votes(s) && _new.Contains(ensemble.Servers[s.Id.Value - 1]));
            World.Used |= Features.Reconfiguration | (isAnyNew ? Features.NewServer : Features.None);
        }
    }

    private static bool Votes(ServerEntry? server) => server is { Role: not MemberRole.Observer };

    private static ServerEntry[] With(IEnumerable<ServerEntry> list, ServerId id, ServerEntry? entry) =>
        [.. list.Where(s => s.Id != id).Append(entry).OfType<ServerEntry>().OrderBy(s => s.Id)];

    /// <summary>Returns the next list on the way to the original one. It differs by at most one voter.</summary>
    private static IReadOnlyList<ServerEntry> Restore(PairEnsemble ensemble)
    {
        var list = ensemble.Current;
        return ensemble.List.FirstOrDefault(s => !Votes(list.FirstOrDefault(l => l.Id == s.Id))) is { } missing
            ? With(list, missing.Id, missing)
            : list.FirstOrDefault(s => Votes(s) && s.Id.Value > ensemble.List.Count) is { } added
            ? With(list, added.Id, null)
            : ensemble.List;
    }

    private ServerEntry[] ChangeAny(PairEnsemble ensemble) =>
        [.. ensemble.Machines.Select(s => Random.Chance(0.25) ? Demote(s) : s).OfType<ServerEntry>()];

    private ServerEntry[] ChangeOne(PairEnsemble ensemble)
    {
        var entry = Random.Pick(ensemble.Machines);
        if (Votes(ensemble.Current.FirstOrDefault(s => s.Id == entry.Id)))
        {
            return With(ensemble.Current, entry.Id, Demote(entry));
        }

        var server = ensemble.Servers[entry.Id.Value - 1];
        if (_isListCertain && World.MayFail && MayDiscard(server) && Random.Chance(0.6))
        {
            World.Restart(server, Random.Between(0, Second / 2));
            server.Empty();
            _new.Add(server);
        }

        return With(ensemble.Current, entry.Id, entry);
    }

    private ServerEntry? Demote(ServerEntry server) =>
        server.Role == MemberRole.Participant && Random.Chance(0.3) ? server with { Role = MemberRole.Observer } : null;

    /// <summary>
    /// Whether a new server may take the place of one without a vote. The old disk of a former voter is needed if
    /// another disk is lost too, or if root alone exists, where a removal does not wait for Paxos Commit.
    /// </summary>
    private bool MayDiscard(PairServer server) => !server.Home.EverVoted.Contains(server.Id)
        || (!LosesDisks && (World.Has(Features.Trees) || !World.Has(Features.PaxosCommit)));
}
