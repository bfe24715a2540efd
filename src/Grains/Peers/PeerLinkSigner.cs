using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// Creates the proofs of origin that batches carry: an HMAC-SHA256 with the ensemble's secret over everything that identifies a link. Any client of a gateway can call every grain, but does not know the secret.
/// A proof is created once for each link, and verified with every batch. It can be copied from unencrypted traffic between servers; TLS (<c>sslQuorum</c>) prevents that.
/// </summary>
/// <param name="secret">The ensemble's secret.</param>
/// <param name="clusterId">The ensemble.</param>
/// <param name="tree">The tree.</param>
/// <param name="kind">The kind of messages that the links carry: a proof for an election's link is not valid for a replica's.</param>
internal sealed class PeerLinkSigner(ReadOnlyMemory<byte> secret, string clusterId, string tree, string kind)
{
    /// <summary>The length of a proof in bytes.</summary>
    public const int Length = HMACSHA256.HashSizeInBytes;

    // No other text that is signed with the secret begins with this prefix.
    private const string Purpose = "GrainKeeper link 1";

    /// <summary>Creates the proof of a link.</summary>
    /// <param name="from">The sender.</param>
    /// <param name="to">The receiver.</param>
    /// <param name="incarnation">The sender's incarnation.</param>
    /// <param name="treeCreated">The zxid at which the sender's tree was created.</param>
    public byte[] Sign(ServerId from, ServerId to, long incarnation, Zxid treeCreated) => HMACSHA256.HashData(
        secret.Span,
        Signer.Text([Purpose, clusterId, tree, kind], [from.Value, to.Value, incarnation, treeCreated.Value]));
}

/// <summary>Identifies the sender of a link's batches.</summary>
/// <param name="Self">The sending server.</param>
/// <param name="Incarnation">The incarnation of its replica.</param>
/// <param name="TreeCreated">The tree's identity; see <see cref="PeerBatch.TreeCreated"/>.</param>
/// <param name="Signer">Creates the proofs for the tree's links of one kind.</param>
internal readonly record struct PeerLinkIdentity(ServerId Self, long Incarnation, Zxid TreeCreated, PeerLinkSigner Signer);
