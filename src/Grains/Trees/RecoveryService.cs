using System.Security.Cryptography;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Admits the orders of <c>gk recover</c> and <c>gk init</c>. The ensemble's secret authorizes them too: its owner can
/// impersonate a server anyway, and an ensemble without an administrator must be recoverable.
/// </summary>
internal sealed class RecoveryService(TreeHosts trees, EnsembleAuthorization rights, GrainKeeperServerOptions options)
{
    /// <returns>The reason for a refusal; empty if the order was passed to the replica.</returns>
    public async Task<string> HandleAsync(string tree, byte[] order, byte[] signature, TransactionProof[] proofs)
    {
        var knowsSecret = options.HasPrivateSecret && CryptographicOperations.FixedTimeEquals(
            signature, RecoveryOrder.Sign(options.Replica.Secret.Span, order));
        if (!knowsSecret && !await rights.IsAuthorizedAsync(proofs))
        {
            return $"{EnsembleAuthorization.AccessDeniedMessage}, or name the servers' secretFile by --secret-file";
        }

        if (RecoveryOrder.Decode(order) is not { } decoded)
        {
            return "the order is malformed: use the gk of the servers' version";
        }

        var host = trees.Find(tree);
        if (host?.Context.OutsideLeader is { IsActive: true })
        {
            return "this ensemble follows ZooKeeper, and copies its data again by itself: see 'gk migrate status'";
        }

        host?.Replica?.Recover(decoded);
        return string.Empty;
    }
}
