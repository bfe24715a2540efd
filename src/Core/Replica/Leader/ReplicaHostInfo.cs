using System.Net;
using System.Text;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>The latest information from the host about matters outside of this replica. It is kept across leaderships.</summary>
internal sealed class ReplicaHostInfo
{
    /// <summary>Trees that may not be deleted.</summary>
    public TreesInUse InUse { get; } = new();

    /// <summary>The addresses of the servers.</summary>
    public ServerAddresses Addresses { get; } = new();

    /// <summary>The features of the other servers.</summary>
    public PeerFeatures Peers { get; set; } = PeerFeatures.Complete;

    /// <summary>In a tree other than the root tree: the server list, if it has changed since the load.</summary>
    public ReadOnlyMemory<byte> AdoptedList { get; private set; }

    /// <summary>What the history may lack. Another tree learns that from the root tree.</summary>
    public Lineage Lineage { get; set; }

    /// <summary>How much more data is accepted.</summary>
    public DataCapacityTracker DataCapacity { get; } = new();

    /// <summary>Sets <see cref="AdoptedList"/>, without the version, which is a zxid of the root tree.</summary>
    public void Adopt(ReadOnlySpan<byte> list) => AdoptedList = Encoding.UTF8.GetBytes(
        MembershipListFormat.Format(MembershipListFormat.Parse(Encoding.UTF8.GetString(list)).Servers));
}

/// <summary>The addresses of the servers, as the host knows them, for a reconfiguration that does not state them.</summary>
internal sealed class ServerAddresses
{
    private IReadOnlyDictionary<ServerId, IPAddress> _known = new Dictionary<ServerId, IPAddress>();

    /// <summary>A server's address; null when this server is not connected to it.</summary>
    public IPAddress? Find(ServerId server) => _known.GetValueOrDefault(server);

    /// <summary>Replaces the addresses.</summary>
    public void Set(IReadOnlyDictionary<ServerId, IPAddress> addresses) => _known = addresses;
}

/// <summary>The trees with unfinished atomic commit transactions, as the host has reported them. They must not be deleted.</summary>
internal sealed class TreesInUse
{
    private HashSet<string> _names = [];

    /// <summary>Whether a tree is among them.</summary>
    public bool Contains(ReadOnlySpan<byte> name) => _names.Count > 0 && _names.Contains(Encoding.ASCII.GetString(name));

    /// <summary>Whether this server can run another tree.</summary>
    public bool CanAddTree { get; private set; } = true;

    /// <summary>Replaces the trees.</summary>
    public void Set(IEnumerable<string> names, bool canAddTree) => (_names, CanAddTree) = (new HashSet<string>(names, StringComparer.Ordinal), canAddTree);
}
