namespace GrainKeeper.Core.Quorum;

/// <summary>The features that a server announces to its peers. The values are sent, and must not change.</summary>
[Flags]
internal enum PeerFeature
{
    /// <summary>No feature.</summary>
    None = 0,

    /// <summary>The eight flags of all admitted servers. Version 0.10.0 disables features without them.</summary>
    Common = 0xFF,

    /// <summary>Since 0.11.0: without a secret, it derives session passwords from a key in the tree.</summary>
    SessionKeys = 256,

    /// <summary>Since 0.12.0: it passes the reports of branches to their callers.</summary>
    CommitReports = 512,

    /// <summary>The features of this version.</summary>
    All = Common | SessionKeys | CommitReports,
}

/// <summary>The other servers' features at one moment, and which servers prevent the use of each. Immutable.</summary>
/// <param name="peers">The listed servers and the connected ones, without this server.</param>
internal sealed class PeerFeatures(params IEnumerable<PeerFeatures.Peer> peers)
{
    private readonly Peer[] _peers = [.. peers.OrderBy(p => p.Id)];

    /// <summary>No server lacks a feature.</summary>
    public static PeerFeatures Complete { get; } = new();

    internal IEnumerable<ServerId> Connected => _peers.Where(p => p.IsUp).Select(p => p.Id);

    /// <summary>Returns the servers with trees that have not announced a feature, also stopped ones.</summary>
    public IEnumerable<ServerId> Lacking(PeerFeature feature) =>
        _peers.Where(p => p.HasTrees && p.Announced?.HasFlag(feature) != true).Select(p => p.Id);

    /// <summary>Whether a server has announced a feature.</summary>
    public bool Has(ServerId server, PeerFeature feature) =>
        _peers.All(p => p.Id != server || p.Announced?.HasFlag(feature) == true);

    /// <summary>Whether all connected servers that may have clients have announced a feature.</summary>
    public bool HaveAllConnected(PeerFeature feature) =>
        _peers.All(p => !p.IsUp || p.Role == MemberRole.Witness || p.Announced?.HasFlag(feature) == true);

    /// <summary>Whether a server has announced its features since this server started.</summary>
    public bool IsKnown(ServerId server) => Array.Exists(_peers, p => p.Id == server && p.Announced is not null);

    /// <summary>Another server.</summary>
    /// <param name="Id">Its id.</param>
    /// <param name="Announced">Its last announcement, which remains while it is down; null without one.</param>
    /// <param name="Role">Its role; null if it is not in the server list.</param>
    /// <param name="IsUp">Whether it is connected.</param>
    public readonly record struct Peer(
        ServerId Id, PeerFeature? Announced, MemberRole? Role = MemberRole.Participant, bool IsUp = true)
    {
        internal bool HasTrees => Role is not (null or MemberRole.Witness);
    }
}
