using GrainKeeper.Client.Transactions;
using GrainKeeper.Transactions.Tests.Databases;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Runs the cases against a program's own connection.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ProgramFinishingTests(ShopDatabases shop) : FinishingCases
{
    protected override string Administrator => shop.TextOfPrimary("gk");

    protected override async Task<Func<bool, Task<bool>>> PrepareAsync(
        NpgsqlConnection connection, string gid, string work)
    {
        var resource = await NpgsqlResource.BeginAsync(connection, await connection.BeginTransactionAsync(), default);
        await RunAsync(connection, work);
        await resource.PrepareAsync(gid, default);
        return async commits => await Record.ExceptionAsync(
            () => commits ? resource.CommitAsync(gid, default) : resource.RollbackAsync(gid, default)) is null;
    }
}

/// <summary>Runs the cases against a worker.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class WorkerFinishingTests(ShopDatabases shop) : FinishingCases
{
    protected override string Administrator => shop.TextOfPrimary("gk");

    protected override async Task<Func<bool, Task<bool>>> PrepareAsync(
        NpgsqlConnection connection, string gid, string work)
    {
        var xid = await PrepareDirectlyAsync(connection, gid, work);
        return async commits =>
        {
            await using var source = NpgsqlDataSource.Create(connection.ConnectionString);
            await using var worker = new NpgsqlRecoverableDatabase(source);
            await (commits ? worker.CommitAsync(gid, default) : worker.RollbackAsync(gid, default));
            return await worker.VerifyAsync(commits ? [xid] : [], default) is null;
        };
    }
}
