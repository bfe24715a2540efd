using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// An operator who removes servers of the first ensemble, makes them observers and adds them again, regardless of
/// faults. Once it has stopped working, it restores the original list.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
public sealed class PairReconfigurer(PairSimulation world, SimRandom random) : PairSession(0, world, random)
{
    private long _nextAt;
    private bool _isOriginal;

    /// <summary>Whether the list may differ from the original one, now or later.</summary>
    public bool IsPending { get; private set; }

    /// <summary>Creates the request that replaces the server list.</summary>
    public static ClientRequest Request(IEnumerable<ServerEntry> servers) => new()
    {
        Type = OpCode.Reconfig,
        Body = RequestBodies.Reconfig(null, null, string.Join(',', servers.Select(s => $"server.{s.Id}={s}")), -1),
    };

    /// <inheritdoc/>
    protected override ClientRequest? Next()
    {
        var ensemble = World.Ensembles[0];
        if (World.Loop.Now < _nextAt || !(IsWorking || IsPending))
        {
            return null;
        }

        (_nextAt, IsPending) = (World.Loop.Now + Random.Between(0, 3 * EventLoop.Second), true);
        var list = !IsWorking ? ensemble.List : [.. ensemble.List.SelectMany(Change)];
        _isOriginal = list.SequenceEqual(ensemble.List);
        return Request(list);
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        IsPending = header.Error != ErrorCode.Ok || !_isOriginal;
        World.Used |= header.Error == ErrorCode.Ok && !_isOriginal ? Features.Reconfiguration : Features.None;
    }

    private ServerEntry[] Change(ServerEntry server) => Random.Below(8) switch
    {
        0 => [],
        1 when server.Role == MemberRole.Participant => [server with { Role = MemberRole.Observer }],
        _ => [server],
    };
}
