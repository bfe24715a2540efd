using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the lookups by name, which the compiler cannot check.</summary>
public sealed class ServerPackageLookupTests
{
    [Fact]
    public void Membership_in_Postgres_is_found() =>
        Assert.Equal(OptionalPackage.Postgres, PackageOf(IMembershipStore.Find(ClusteringKind.Postgres)));

    [Fact]
    public void Membership_in_Redis_is_found() =>
        Assert.Equal(OptionalPackage.Redis, PackageOf(IMembershipStore.Find(ClusteringKind.Redis)));

    [Fact]
    public void Package_for_databases_is_found() =>
        Assert.Equal(OptionalPackage.Postgres, PackageOf(IPostgresPackage.Find()));

    [Fact]
    public void Reader_of_key_stores_is_found() =>
        Assert.Equal("GrainKeeper.KeyStores", PackageOf(KeyStorePackage.Reader));

    private static string? PackageOf(object? part) => part?.GetType().Assembly.GetName().Name;
}
