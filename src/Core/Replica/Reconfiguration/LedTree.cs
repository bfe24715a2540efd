using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reconfiguration;

/// <summary>The report of a tree's established leader, which the root tree needs before it changes servers.</summary>
/// <param name="Created">The zxid of the tree's creation, which identifies the tree.</param>
/// <param name="ListVersion">The version of the server list under which the leader has established its epoch.</param>
/// <param name="Synchronized">The leader, and the learners that have its history.</param>
/// <param name="Acceptors">The different sets of acceptors that unfinished Paxos Commit transactions name.</param>
internal sealed record LedTree(
    Zxid Created,
    Zxid ListVersion,
    IReadOnlyList<ServerId> Synchronized,
    IReadOnlyList<IReadOnlyList<ServerId>> Acceptors)
{
    /// <summary>Describes a replica; null unless it is an established leader, and has published its list.</summary>
    internal static LedTree? Of(Zxid created, ZabPeer peer, ReplicaState state, LeaderRequestProcessor? leader) =>
        peer is not { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast } || leader?.MayReport == false ? null : new(
            created,
            peer.Configuration.Version,
            [peer.Self, .. peer.Learners.Where(l => l.IsSynchronized).Select(l => l.Server)],
            leader?.ReportAcceptors() ?? [.. AcceptorsOf(state.TransactionRecordTable.Unsettled)]);

    /// <summary>Returns the different sets of acceptors that the unfinished roles name.</summary>
    internal static IEnumerable<IReadOnlyList<ServerId>> AcceptorsOf(IEnumerable<TransactionRecordSet> roles) => roles
        .Where(role => role.IsOpen).Select(SitesOf)
        .Where(sites => sites.Length > 0).DistinctBy(sites => string.Join(',', sites));

    /// <summary>Returns the acceptors that a participant's vote names; none for other records.</summary>
    internal static IReadOnlyList<int> SitesOf(TransactionRecord record) => record switch
    {
        TransactionRecord.Prepared prepared => prepared.Descriptor.Sites,
        TransactionRecord.Announced announced => announced.Descriptor.Sites,
        _ => [],
    };

    /// <exception cref="FormatException">The bytes are not a report.</exception>
    internal static LedTree Read(ref CompactReader reader)
    {
        var (created, version) = (new Zxid(reader.Fixed64("tree")), new Zxid(reader.Fixed64("version")));
        var synchronized = ReadServers(ref reader);
        var acceptors = new ServerId[reader.Count(smallest: 1, int.MaxValue, "sets of acceptors")][];
        for (var i = 0; i < acceptors.Length; i++)
        {
            acceptors[i] = ReadServers(ref reader);
        }

        return new LedTree(created, version, synchronized, acceptors);
    }

    internal void Write(CompactWriter writer)
    {
        writer.Fixed64(Created.Value);
        writer.Fixed64(ListVersion.Value);
        WriteServers(writer, Synchronized);
        writer.Unsigned((uint)Acceptors.Count);
        foreach (var sites in Acceptors)
        {
            WriteServers(writer, sites);
        }
    }

    private static ServerId[] SitesOf(TransactionRecordSet role) =>
    [
        .. role.Records().SelectMany(SitesOf).Distinct().Order().Select(site => new ServerId(site)),
    ];

    private static void WriteServers(CompactWriter writer, IReadOnlyList<ServerId> servers)
    {
        writer.Unsigned((uint)servers.Count);
        foreach (var server in servers)
        {
            writer.Signed(server.Value);
        }
    }

    private static ServerId[] ReadServers(ref CompactReader reader)
    {
        var servers = new ServerId[reader.Count(smallest: 1, ServerId.Max + 1, "servers")];
        for (var i = 0; i < servers.Length; i++)
        {
            servers[i] = new ServerId(reader.Signed32("server"));
        }

        return servers;
    }
}
