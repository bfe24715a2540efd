using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Configuration;

/// <summary>The keys that select where Orleans keeps its membership table.</summary>
internal static class ClusteringKeys
{
    private static readonly EnumKey<ClusteringKind> Clustering = new(
        "clustering", ClusteringKind.Static, "store of the table");

    private static readonly TextKey ClusteringConnection = new(
        "clustering.connectionString", "as in Npgsql or StackExchange.Redis", "connection string. Secret") { Form = ValueSyntax.Secret };

    private static readonly NumberKey EvictAfter = new(
        "clustering.evictAfter", "ms", 1_000, 3_600_000, null,
        "with `static`: time after which [your grains](hosting.md#your-own-grains) leave a disconnected server",
        (c, v) => c with { EvictAfter = (int)v }) { Absent = 0 };

    public static readonly KeyTable Table =
        new("Orleans' membership table", [Clustering, ClusteringConnection, EvictAfter], Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var connection = values.Text(ClusteringConnection);
        if (Clustering.Read(values) is not { } kind)
        {
            return configuration;
        }

        if (kind == ClusteringKind.Static)
        {
            if (connection is not null)
            {
                values.Warn(ClusteringConnection, "has no effect with clustering=static", "remove the line or set clustering=postgres or redis");
            }

            return configuration;
        }

        if (connection is null)
        {
            values.Error(Clustering, $"needs {ClusteringConnection}", kind == ClusteringKind.Redis ? "set it to host:6379" : "set it to Host=…;Database=…;Username=…;Password=…");
        }
        else if (IMembershipStore.Find(kind) is not { } store)
        {
            values.Error(Clustering, $"needs the package {IMembershipStore.PackageOf(kind)}, which this program does not have", OptionalPackage.Remedy(IMembershipStore.PackageOf(kind)));
        }
        else if (store.Check(connection) is { } wrong)
        {
            values.Error(ClusteringConnection, wrong, "correct the connection string");
        }
        else if (kind == ClusteringKind.Postgres)
        {
            connection = PostgresConnectionString.Normalize(connection);
        }

        return configuration with { Clustering = new ClusteringOptions(kind, connection) };
    }
}
