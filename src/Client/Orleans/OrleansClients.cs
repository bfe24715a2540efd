using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client;

/// <summary>
/// Opens GrainKeeper clients over the program's existing connection to the ensemble's cluster, as an Orleans client or as a silo. Such clients use only the chroot of
/// <see cref="GrainKeeperClientOptions.Servers"/>, so any host will do: <c>cluster/app</c>.
/// </summary>
/// <example>
/// <code>
/// var cluster = host.Services.GetRequiredService&lt;IClusterClient&gt;();
/// await using var client = await cluster.ConnectGrainKeeperAsync(new() { Servers = ConnectString.Parse("cluster") });
/// </code>
/// </example>
public static class OrleansClients
{
    /// <summary>Opens a session, like <see cref="GrainKeeperClient.ConnectAsync(GrainKeeperClientOptions, CancellationToken)"/>.</summary>
    /// <param name="cluster">The program's <see cref="IClusterClient"/>, or the <see cref="IGrainFactory"/> of its silo.</param>
    /// <param name="options">The client's options.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="ArgumentException">An option is out of range.</exception>
    /// <exception cref="ConnectionLossException">No server accepted a session in time; the message states the reasons.</exception>
    public static Task<GrainKeeperClient> ConnectGrainKeeperAsync(this IGrainFactory cluster, GrainKeeperClientOptions options, CancellationToken cancellationToken = default) =>
        GrainKeeperClient.ConnectAsync(options, new ClusterClientDialer(options, cluster), Random.Shared, cancellationToken);

    /// <summary>Creates a client that connects in the background, like <see cref="GrainKeeperClient.Start(GrainKeeperClientOptions)"/>.</summary>
    /// <param name="cluster">The program's <see cref="IClusterClient"/>, or the <see cref="IGrainFactory"/> of its silo.</param>
    /// <param name="options">The client's options.</param>
    /// <exception cref="ArgumentException">An option is out of range.</exception>
    public static GrainKeeperClient StartGrainKeeper(this IGrainFactory cluster, GrainKeeperClientOptions options)
    {
        options.Validate();
        return GrainKeeperClient.Start(options, new ClusterClientDialer(options, cluster), Random.Shared);
    }

    /// <summary>Creates a client for transactions that needs no session, like <see cref="TransactionClient"/>'s constructor.</summary>
    /// <param name="cluster">The program's <see cref="IClusterClient"/>, or the <see cref="IGrainFactory"/> of its silo.</param>
    /// <param name="options">The client's tree and chroot.</param>
    /// <param name="identities">The identities to authenticate: scheme and credentials, for <c>digest</c> <c>user:password</c>.</param>
    /// <exception cref="ArgumentException">An option or identity is out of range.</exception>
    public static TransactionClient GrainKeeperTransactions(this IGrainFactory cluster, GrainKeeperClientOptions options, params IEnumerable<(string Scheme, ReadOnlyMemory<byte> Auth)> identities) =>
        new(
            options,
            new RpcClientPool(options.Servers, new ClusterClientDialer(options, cluster)),
            TransactionClient.ProofsOf(options, identities));
}
