namespace GrainKeeper.Silo.Configuration;

/// <summary>The stores that replace the common ones in one direction of TLS, as in ZooKeeper 3.10.</summary>
/// <param name="ClientKeys">What this server presents when it dials (<c>client.keyStore</c>), or null.</param>
/// <param name="ServerTrust">The authorities of the hosts that dial it (<c>server.trustStore</c>), or null.</param>
internal readonly record struct RoleStores(StoreFile? ClientKeys, StoreFile? ServerTrust);

/// <summary>A key store or trust store.</summary>
internal sealed record StoreFile(string Path, string? Password)
{
    /// <summary>Returns no password.</summary>
    public override string ToString() => Path;
}
