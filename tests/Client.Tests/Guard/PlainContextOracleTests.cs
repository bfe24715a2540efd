using GrainKeeper.Client.Tests.Recipes;
using Microsoft.EntityFrameworkCore;
using Xunit.Abstractions;
using static GrainKeeper.Client.Tests.Guard.DatabaseGuardTests;
using static GrainKeeper.Client.Tests.Guard.EntityProgram;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Compares programs that call <c>RunAsync</c> with the same programs on plain EF Core.</summary>
[Trait("Tier", "Full")]
public sealed class PlainContextOracleTests(ITestOutputHelper output) : RecipeTest
{
    private const int Seeds = 1000;

    internal enum Outcome
    {
        Same,
        Refused,
        Wrong,

        /// <summary>Plain EF Core has thrown, after the same results.</summary>
        Invalid,
    }

    [Fact]
    public async Task Seeded_program_stores_the_same_or_is_refused_before_a_wrong_write()
    {
        var (client, results) = (await ConnectAsync(), new List<(Outcome Outcome, int Steps, string Text)>());
        for (var seed = 0; seed < Seeds; seed++)
        {
            results.Add(await CompareAsync(client, seed));
        }

        var groups = results.ToLookup(result => result.Outcome, result => result.Text);
        output.WriteLine(string.Join(", ", groups.Select(group => $"{group.Key}: {group.Count()}")));
        Assert.False(groups[Outcome.Wrong].Any(), groups[Outcome.Wrong].MinBy(text => text.Length));
        Assert.InRange(groups[Outcome.Same].Count(), Seeds / 4, Seeds);
    }

    [Fact]
    public Task Update_keeps_a_guarded_deposit_and_a_change_inside_of_an_object() => AssertSameAsync(async (p, db) =>
    {
        var account = db.Find<Account>(1)!;
        await p.RunAsync(() => db.Find<Account>(1)!.Balance += 100);
        await p.RunAsync(() => db.Add(new Tag()));
        (account.Name, account.Memo.Code) = ("second", 1);
        db.Update(account);
    });

    [Fact]
    public Task Removal_of_a_child_saves_the_change_of_its_parent() => AssertSameAsync(async (p, db) =>
    {
        var order = db.Orders.Include(o => o.Lines).Single(o => o.Id == 1);
        await p.RunAsync(() => db.Add(new Tag()));
        order.Total -= db.Remove(order.Lines[0]).Entity.Price;
        await db.SaveChangesAsync();
        await p.RunAsync(() => db.Add(new Tag()));
        order.Total -= order.Lines[0].Price;
        db.Remove(order.Lines[0]);
    });

    [Fact]
    public Task Update_can_be_repeated_after_a_rollback() => AssertSameAsync(async (p, db) =>
    {
        var tag = db.Find<Tag>(1)!;
        await p.RunAsync(() => db.Add(new Tag()));
        tag.Rank++;
        await using (await db.Database.BeginTransactionAsync())
        {
            await db.Update(tag).Context.SaveChangesAsync();
        }

        db.Update(tag);
    });

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public Task Update_saves_complex_values(int plans) => AssertSameAsync(async (p, db) =>
    {
        var budget = db.Add(new Budget()).Entity;
        await db.SaveChangesAsync();
        await p.RunAsync(() => db.Find<Budget>(1)!.Plans = [.. Enumerable.Range(0, plans).Select(_ => new Limits())]);
        Action[] changes = [() => budget.Sum++, () => budget.Plans[0].Day++, () => budget.Extra = null];
        foreach (var change in changes)
        {
            await p.RunAsync(() => db.Add(new Tag()));
            change();
            Assert.True(await db.Update(budget).Context.SaveChangesAsync() > 0);
            Assert.Equal(1, await db.Add(new Tag()).Context.SaveChangesAsync());
        }
    });

    [Fact]
    public async Task Loop_can_delete_the_items_of_an_earlier_collection()
    {
        using var p = await StartAsync(await ConnectAsync());
        var order = p.Db.Orders.Include(o => o.Lines).Single(o => o.Id == 1);

        foreach (var line in order.Lines)
        {
            await p.RunAsync(() => p.Db.Remove(p.Db.Find<Line>(line.Id)!));
        }

        Assert.Equal((0, 2), (order.Lines.Count, p.Db.Set<Line>().Count()));
    }

    [Theory]
    [InlineData("before")]
    [InlineData("in the work")]
    [InlineData("reloaded")]
    public async Task Update_keeps_the_commits_of_other_callers(string read)
    {
        const string Deposit = "UPDATE Account SET Balance = Balance + 1, Limits_Week = Limits_Week + 1, Notes = '[]'";
        using var p = await StartAsync(await ConnectAsync());
        var account = p.Db.Find<Account>(1)!;
        await p.RunAsync(() => account = read == "in the work" ? p.Db.Find<Account>(1)! : account);
        p.Execute(Deposit);
        await (read == "reloaded" ? p.Db.Entry(account).ReloadAsync() : Task.CompletedTask);

        foreach (var name in new[] { "second", "third", "third" })
        {
            p.Execute(Deposit);
            account.Name = name;
            p.Db.Update(account);
            Assert.True(await p.Db.SaveChangesAsync() > 0);
        }

        var row = p.Db.Set<Account>().AsNoTracking().Single(a => a.Id == 1);
        Assert.Equal(("third", 4, 4), (row.Name, row.Balance, row.Limits.Week));
        Assert.Empty(row.Notes);
    }

    [Fact]
    public async Task Update_is_refused_only_if_it_would_undo_the_SQL_of_a_work()
    {
        using var p = await StartAsync(await ConnectAsync());
        var (first, second) = (p.Db.Find<Line>(1)!, p.Db.Find<Line>(2)!);
        await p.RunAsync(
            () => p.Db.Set<Line>().Where(l => l.Id == 1).ExecuteUpdate(s => s.SetProperty(l => l.Price, 7)));
        var rows = p.Rows;

        Assert.Equal(1, await p.Db.Update(second).Context.SaveChangesAsync());
        await RefusedAsync("read it again", () => p.Db.Update(first).Context.SaveChangesAsync());

        Assert.Equal(rows, p.Rows);
    }

    internal static async Task<(Outcome, int, string)> CompareAsync(GrainKeeperClient client, int seed)
    {
        using EntityProgram plain = await StartAsync(null), guarded = await StartAsync(client);
        var (text, rows, steps) = ($"seed {seed}", plain.Rows, 0);
        foreach (var (expected, actual) in plain.Generate(seed).Zip(guarded.Generate(seed)))
        {
            text += $"\n{expected.Text}";
            if (await Record.ExceptionAsync(expected.Run) is not null)
            {
                return (Outcome.Invalid, steps, text);
            }

            var error = await Record.ExceptionAsync(actual.Run);
            rows = error is null ? plain.Rows : rows;
            if (guarded.Rows != rows || error is not (null or InvalidOperationException or DbUpdateException))
            {
                return (Outcome.Wrong, steps, $"{text}\nexpected: {rows}\nactual: {guarded.Rows}\n{error}");
            }

            if (error is not null)
            {
                return (Outcome.Refused, steps, $"{text}\n{error.GetBaseException().Message}");
            }

            steps++;
        }

        return (Outcome.Same, steps, text);
    }

    private async Task AssertSameAsync(Func<EntityProgram, Store, Task> request)
    {
        using EntityProgram plain = await StartAsync(null), guarded = await StartAsync(await ConnectAsync());
        foreach (var program in new[] { plain, guarded })
        {
            await request(program, program.Db);
            await program.Db.SaveChangesAsync();
        }

        Assert.Equal(plain.Rows, guarded.Rows);
    }
}
