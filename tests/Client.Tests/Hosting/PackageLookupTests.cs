using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Platform;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>Tests the lookups by name, which the compiler cannot check.</summary>
public sealed class PackageLookupTests
{
    [Fact]
    public void Package_for_web_hosts_is_found() =>
        Assert.Equal("GrainKeeper.Client.AspNetCore", IWebHostPackage.Find()?.GetType().Assembly.GetName().Name);

    [Fact]
    public void Package_for_contexts_is_found() => Assert.IsType<ContextPackage>(IContextPackage.Find());

    [Fact]
    public void Package_for_Npgsql_is_found() => Assert.IsType<NpgsqlDriver>(IDatabaseDriver.Postgres);

    [Fact]
    public void Package_for_MySqlConnector_is_found() => Assert.IsType<MySqlDriver>(IDatabaseDriver.MySql);

    [Fact]
    public void Absent_package_is_no_error() =>
        Assert.Null(PackageLoader.Find<object>("GrainKeeper.Absent.Part, GrainKeeper.Absent"));

    [Fact]
    public void Present_package_without_its_class_is_an_error()
    {
        var error = Assert.Throws<TypeLoadException>(
            () => PackageLoader.Find<object>("GrainKeeper.Renamed, GrainKeeper.Client.Npgsql"));

        Assert.Equal(
            "the package GrainKeeper.Client.Npgsql has no class GrainKeeper.Renamed that can be loaded: use the same "
            + "version of all GrainKeeper packages, and deploy them with their dependencies",
            error.Message);
    }
}
