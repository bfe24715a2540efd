using GrainKeeper.Client.Recipes;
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
    internal enum Outcome
    {
        Same,
        Refused,
        Wrong,

        /// <summary>Plain EF Core has thrown, after the same results.</summary>
        Invalid,
    }

    [Fact]
    public Task Seeded_program_stores_the_same_or_is_refused_before_a_wrong_write() =>
        AssertSeedsAsync(TestDepth.Of(gate: 150, whole: 1500), _ => Kind.Detaching, leastSame: 0.33);

    [Fact]
    public Task Seeded_program_that_reloads_stores_the_same_or_is_refused() => AssertSeedsAsync(
        TestDepth.Of(gate: 150, whole: 5000),
        seed => seed % 50 == 0 ? Kind.ReloadingOwnedCollections : Kind.Reloading,
        leastSame: 0.5);

    [Fact]
    public Task Update_keeps_a_guarded_deposit_and_a_change_inside_of_an_object() => AssertSameAsync(async (p, db) =>
    {
        var account = db.Find<Account>(1)!;
        await p.RunAsync(() => db.Find<Account>(1)!.Balance += 100);
        await p.RunAsync(() => db.Add(new Tag()));
        (account.Name, account.Memo.Code) = ("second", 1);
        db.Update(account);
    });

    [Theory]
    [InlineData("cleared")]
    [InlineData("cleared in a work")]
    [InlineData("detached")]
    [InlineData("queried and detached")]
    public Task Copy_that_the_program_has_detached_keeps_its_values(string way) => AssertSameAsync(async (p, db) =>
    {
        var copy = db.Find<Tag>(1)!;
        await p.RunAsync(() => db.Add(new Tag()));
        if (way == "cleared")
        {
            db.ChangeTracker.Clear();
        }
        else if (way == "cleared in a work")
        {
            await p.RunAsync(db.ChangeTracker.Clear);
        }
        else
        {
            db.Attach(way == "detached" ? copy : db.Find<Tag>(1)!).State = EntityState.Detached;
        }

        db.Find<Tag>(1)!.Rank++;
        await db.SaveChangesAsync();
        await p.RunAsync(() => db.Find<Tag>(1)!.Rank++);
        db.ChangeTracker.Clear();
        db.Update(copy);
    });

    [Fact]
    public Task Earlier_entity_gets_the_saves_of_a_work_until_that_clears() => AssertSameAsync(async (p, db) =>
    {
        var order = db.Orders.Include(o => o.Lines).Single(o => o.Id == 1);
        await p.RunAsync(() =>
        {
            for (var batch = 0; batch < 2; batch++)
            {
                db.Add(new Line { Order = db.Find<Order>(1) }).Entity.Order!.Total += 100;
                db.SaveChanges();
                db.ChangeTracker.Clear();
            }
        });
        db.Add(new Tag { Rank = order.Total + order.Lines.Count });
    });

    [Fact]
    public Task Entity_that_is_attached_after_a_clearing_keeps_a_guarded_change() => AssertSameAsync(async (p, db) =>
    {
        var tag = db.Find<Tag>(1)!;
        await p.RunAsync(() => db.Add(new Tag()));
        db.ChangeTracker.Clear();
        db.Attach(tag);
        await p.RunAsync(() => db.Find<Tag>(1)!.Rank += 100);
        tag.Rank++;
        db.Update(tag);
    });

    [Fact]
    public async Task New_entity_can_refer_to_an_earlier_one_after_a_clearing()
    {
        using var p = await StartAsync(await ConnectAsync());
        var order = p.Db.Find<Order>(1);
        await p.RunAsync(() => p.Db.Add(new Tag()));
        p.Db.ChangeTracker.Clear();

        Assert.Equal(1, await p.Db.Add(new Line { Order = order }).Context.SaveChangesAsync());
    }

    [Fact]
    public Task Entity_with_a_later_item_can_be_attached_after_a_clearing() => AssertSameAsync(async (p, db) =>
    {
        var order = db.Orders.Include(o => o.Account).Include(o => o.Tags).Single(o => o.Id == 1);
        await p.RunAsync(() => db.Add(new Order { Account = db.Find<Account>(1), Tags = [db.Find<Tag>(1)!] }));
        db.ChangeTracker.Clear();
        db.Attach(order.Tags[0]);
        db.ChangeTracker.Clear();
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
    [InlineData(false)]
    [InlineData(true)]
    public Task Earlier_entity_replaces_that_of_the_last_work(bool reloads) => AssertSameAsync(async (p, db) =>
    {
        var account = db.Find<Account>(1)!;
        await p.RunAsync(() => db.Find<Account>(1)!.Balance += 100);
        p.Execute("UPDATE Account SET Balance = Balance + 1");
        await (reloads ? db.Entry(account).ReloadAsync() : Task.CompletedTask);
        account.Name = "second";
        db.Update(account);
    });

    [Fact]
    public Task Update_writes_all_columns_of_its_entity_but_not_of_related_ones() => AssertSameAsync(async (p, db) =>
    {
        var order = db.Orders.Include(o => o.Lines).Single(o => o.Id == 1);
        await p.RunAsync(() => db.Set<Line>().ExecuteUpdate(s => s.SetProperty(l => l.Price, 7)));
        p.Execute("UPDATE Orders SET Total = 7");
        db.Update(order);
    });

    [Fact]
    public Task Owned_object_can_be_replaced_by_an_equal_one() => AssertSameAsync(async (p, db) =>
    {
        var order = db.Find<Order>(1)!;
        await p.RunAsync(() => db.Add(new Tag()));
        (order.Total, order.Address) = (1, new());
        db.Entry(order).State = EntityState.Modified;
    });

    [Theory]
    [InlineData("attached")]
    [InlineData("rolled back")]
    [InlineData("SQL before")]
    [InlineData("SQL in the work")]
    public Task Update_writes_values_that_only_seem_stored(string cause) => AssertSameAsync(async (p, db) =>
    {
        var tag = cause == "attached" ? db.Attach(new Tag { Id = 1, Rank = 5 }).Entity : db.Find<Tag>(1)!;
        if (cause == "rolled back")
        {
            await using var transaction = await db.Database.BeginTransactionAsync();
            tag.Rank = 5;
            await db.SaveChangesAsync();
        }

        ExecuteIf("SQL before");
        await p.RunAsync(() => ExecuteIf("SQL in the work"));
        db.Update(tag);

        int ExecuteIf(string name) =>
            cause == name ? db.Set<Tag>().ExecuteUpdate(s => s.SetProperty(t => t.Rank, 7)) : 0;
    });

    [Fact]
    public Task Column_that_the_program_marks_is_written() => AssertSameAsync(async (p, db) =>
    {
        var line = db.Find<Line>(1)!;
        await p.RunAsync(() => db.Add(new Tag()));
        p.Execute("UPDATE Line SET Price = 7");
        db.Attach(line).Property(l => l.Price).IsModified = true;
    });

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public Task Earlier_collection_gets_the_items_of_a_work(bool attachesFirst) => AssertSameAsync(async (p, db) =>
    {
        var order = db.Orders.Include(o => o.Lines).Include(o => o.Tags).Single(o => o.Id == 1);
        for (var round = 0; round < 2; round++)
        {
            await p.RunAsync(() => db.Find<Order>(1)!.Lines.Add(new() { Price = 100 }));
            await p.RunAsync(() => db.Find<Order>(1)!.Tags.Add(new()));
            await p.RunAsync(() => db.Add(new Line { OrderId = 1, Price = 1000 }));
            db.AttachRange(attachesFirst ? [order] : []);
            order.Total += order.Lines.Sum(line => line.Price) + order.Tags.Count;
            await db.Update(order).Context.SaveChangesAsync();
        }
    });

    internal static async Task<(Outcome, int, string)> CompareAsync(GrainKeeperClient client, int seed, Kind kind)
    {
        using EntityProgram plain = await StartAsync(null, kind), guarded = await StartAsync(client, kind);
        guarded.Lock = $"/l{seed}";
        var (text, rows, steps) = ($"seed {seed}", plain.Rows, 0);
        foreach (var (expected, actual) in plain.Generate(seed).Zip(guarded.Generate(seed)))
        {
            text += $"\n{expected.Text}";
            if (await Record.ExceptionAsync(expected.Run) is { } invalid)
            {
                return (Outcome.Invalid, steps, $"{text}\n{invalid.GetBaseException().Message}");
            }

            var error = await Record.ExceptionAsync(actual.Run);
            rows = error is null ? plain.Rows : rows;
            if (guarded.Rows != rows || !(error is null || IsRefusal(error, kind)))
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

    // With reloading, only RunAsync itself may refuse.
    private static bool IsRefusal(Exception error, Kind kind) => kind == Kind.Detaching
        ? error is InvalidOperationException or DbUpdateException
        : error is InvalidOperationException
            && error.TargetSite?.Module.Assembly == typeof(GuardedContextWork).Assembly;

    private async Task AssertSeedsAsync(int seeds, Func<int, Kind> kindOf, double leastSame)
    {
        var (client, results) = (await ConnectAsync(), new (Outcome Outcome, int Steps, string Text)[seeds]);
        await Parallel.ForAsync(0, seeds, new ParallelOptions { MaxDegreeOfParallelism = 4 }, async (seed, _) =>
            results[seed] = await CompareAsync(client, seed, kindOf(seed)));

        var groups = results.ToLookup(result => result.Outcome, result => result.Text);
        output.WriteLine(string.Join("; ", groups.Select(g => $"{g.Key} {g.Count()}, {1.0 * g.Count() / seeds:P1}")));
        foreach (var (reason, count) in results.Where(result => result.Outcome is Outcome.Refused or Outcome.Invalid)
            .CountBy(result => $"{result.Outcome}: {result.Text.Split('\n')[^1]}"))
        {
            output.WriteLine($"{count} {reason}");
        }

        var shortest = groups[Outcome.Wrong].OrderBy(text => text.Length).Take(3);
        Assert.False(groups[Outcome.Wrong].Any(), string.Join("\n\n", shortest));
        Assert.InRange(groups[Outcome.Same].Count(), seeds * leastSame, seeds);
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
