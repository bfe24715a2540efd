using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A worker finishes only the branches that the library has prepared in its own database.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class MySqlRecoveryInputTests(ShopDatabases shop)
{
    [Theory]
    [InlineData(true, "ab/1", true)]
    [InlineData(false, "ab/1", false)]
    [InlineData(true, "of another program", false)]
    public async Task Worker_lists_only_plain_names_of_its_own_database(bool isOwn, string branch, bool isListed)
    {
        await using var connection = await (isOwn ? shop.MySql.Stock : shop.MySql.Depot).OpenConnectionAsync();
        var database = await XaDatabase.ReadAsync(connection, default);
        var (xid, insert) = (database.XidOf(branch), database.Insert(database.NewMarker(branch)));
        await using var worker = new MySqlRecoverableDatabase(shop.MySql.Stock.CreateConnection());
        await XaCommands.RunAsync(connection, $"XA START {xid}; {insert}; {database.Prepare(branch)}", default);
        try
        {
            var listed = await worker.ListAsync(string.Empty, default);

            Assert.Equal(isListed ? [branch] : [], listed.Branches.Select(each => each.Name));
        }
        finally
        {
            await XaCommands.RunAsync(connection, $"XA ROLLBACK {xid}{database.FlushRollbacks()}", default);
        }
    }

    [Fact]
    public async Task Marker_of_another_form_proves_no_commit()
    {
        await using var worker = new MySqlRecoverableDatabase(shop.MySql.Stock.CreateConnection());

        await Assert.ThrowsAsync<FormatException>(() => worker.VerifyAsync(["0 of another program"], default));
    }

    [Fact]
    public async Task Branch_is_not_finished_on_a_connection_that_reaches_another_database()
    {
        await using var other = new MySqlRecoverableDatabase(shop.MySql.Stock.CreateConnection())
        {
            RequiredId = "another/stock",
        };

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => other.RollbackAsync("ab/1", default));

        Assert.Equal("a new connection reaches another database", error.Message);
    }
}
