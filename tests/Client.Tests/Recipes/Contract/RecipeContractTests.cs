using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Tests.Recipes.Contract;

/// <summary>
/// Crosses each <see cref="ContractRecipe"/> with each condition. A program that can wait does so during the event. Any
/// other program runs before and after it.
/// </summary>
[Trait("Tier", "Full")]
public sealed class RecipeContractTests
{
    private static readonly Dictionary<string, Condition> Conditions = new()
    {
        ["data at its path"] = new()
        {
            Before = (w, r) => r.OwnData is { } own
                ? w.Other.PutDataAsync(r.Path, System.Text.Encoding.UTF8.GetBytes(own))
                : w.WriteAsync(r.Path, "a cart"),
        },
        ["data below its path"] = new()
        {
            Before = async (w, r) =>
            {
                await w.WriteAsync(r.Path + "/order-0000000000", "an order");
                await w.WriteAsync(r.Path + "/1204983317", "an invoice");
            },
        },
        ["a full quota of nodes"] = new() { IsFull = true, Before = (w, _) => w.LimitAsync(1) },
        ["a full quota without a reserve"] = new()
        {
            IsFull = true,
            HasReserve = false,
            Before = (w, _) => UseUpReserveAsync(w),
        },
        ["full memory"] = new() { IsFull = true, Before = (w, _) => Task.Run(w.FillMemory) },
        ["a chroot with inherited ACLs"] = new() { IsProtected = true },
        ["a deleted parent"] = new()
        {
            DeletesEntries = true,
            During = async (w, r) =>
            {
                await w.Other.DeleteSubtreeAsync("/" + r.Path.Split('/')[1]);
                await r.Supply(w);
            },
        },
        ["a new session"] = new() { During = (w, _) => w.ExpireSessionAsync() },
        ["a quota that fills during an outage"] = new()
        {
            During = async (w, _) =>
            {
                await w.ExpireSessionAsync(() => UseUpReserveAsync(w));
                await w.PassAsync(40);
                await w.FreeAsync();
            },
        },
        ["a leader change"] = new()
        {
            During = (w, _) =>
            {
                w.Replica.LoseQuorum();
                w.Replica.RegainQuorum();
                return Task.WhenAll(w.Client.SyncAsync(), w.Other.SyncAsync());
            },
        },
        ["a clean stop"] = new() { During = (w, _) => w.Stop.CancelAsync() },
    };

    public static IEnumerable<object[]> Cases =>
        from recipe in ContractRecipe.All.Keys
        from condition in Conditions.Keys
        select new object[] { recipe, condition };

    [Theory]
    [MemberData(nameof(Cases))]
    public async Task Program_gets_its_result_and_all_data_stays(string name, string with)
    {
        var (recipe, condition) = (ContractRecipe.All[name], Conditions[with]);
        await using var w = await ContractWorld.StartAsync(condition.IsProtected);
        await recipe.Supply(w);

        var use = await (condition.IsFull ? RunWhileFullAsync(w, recipe, condition) : RunAsync(w, recipe, condition));

        await w.UntilEndedAsync(use);
        Assert.Equal(recipe.Result, await use);
        await w.FreeAsync();
        await w.UntilAsync(
            async () => (await w.NodesAsync()).Values.All(node => node.Stat.EphemeralOwner == 0), "the release");
        await w.CollectAsync();
        foreach (var (path, text) in w.Written)
        {
            Assert.Equal(text, await w.Other.GetTextAsync(path));
        }
    }

    /// <returns>The program's last run.</returns>
    private static async Task<Task<string>> RunAsync(ContractWorld w, ContractRecipe recipe, Condition condition)
    {
        var release = recipe.Queue is { } queue ? await w.HoldAsync(queue)
            : recipe.Block is { } block ? await block(w)
            : null;
        await condition.Before(w, recipe);
        var use = recipe.Use(w);
        if (release is null)
        {
            await w.UntilEndedAsync(use);
            Assert.Equal(recipe.Result, await use);
        }
        else
        {
            await w.UntilAsync(async () => use.IsCompleted || await recipe.IsWaitingAsync(w), "the wait");
        }

        var acl = (await w.Other.GetNodeAsync("/")).Acl;
        Assert.All((await w.NodesAsync()).Values, node => Assert.Equal(acl, node.Acl));
        await condition.During(w, recipe);
        await w.PassAsync(4);
        if (release is not null)
        {
            Assert.False(use.IsCompletedSuccessfully && !condition.DeletesEntries, "the program has not waited");
            await (w.Stop.IsCancellationRequested ? w.UntilEndedAsync(use) : Task.CompletedTask);
            await release();
            await w.UntilEndedAsync(use);
        }

        // Only a direct call reports that its entry was deleted.
        var runsAgain = release is null || (use.IsCanceled && w.Stop.IsCancellationRequested)
            || (condition.DeletesEntries && recipe.WhenFull == WhenFull.Refuses
                && use.Exception?.InnerException is LockLostException);
        w.Stop = new();
        return runsAgain ? recipe.Use(w) : use;
    }

    /// <returns>The program's last run.</returns>
    private static async Task<Task<string>> RunWhileFullAsync(ContractWorld w, ContractRecipe recipe, Condition full)
    {
        await full.Before(w, recipe);
        var use = recipe.Use(w);
        switch (recipe.UsesReserve && full.HasReserve ? WhenFull.Works : recipe.WhenFull)
        {
            case WhenFull.Waits:
                await w.UntilAsync(
                    () => Task.FromResult(use.IsCompleted || w.Warnings.Contains("quota")
                        || w.Warnings.Contains("memory")),
                    "the warning");

                // This is longer than a single request waits.
                await w.PassAsync(160);
                Assert.Equal("waits", use.IsCompleted ? await use : "waits");
                await w.FreeAsync();
                return use;
            case WhenFull.Refuses:
                await w.UntilEndedAsync(use);
                var refusal = await Assert.ThrowsAnyAsync<GrainKeeperException>(() => use);
                Assert.True(refusal.Code is ErrorCode.QuotaExceeded or ErrorCode.SystemError, refusal.Message);
                await w.FreeAsync();
                return recipe.Use(w);
            default:
                return use;
        }
    }

    private static async Task UseUpReserveAsync(ContractWorld w)
    {
        await Task.WhenAll(Enumerable.Range(0, 50).Select(i => w.Other.CreateAsync($"/junk{i}")));
        await w.LimitAsync(1, bytes: 1);
    }

    private sealed class Condition
    {
        /// <summary>Runs before the program starts.</summary>
        public Func<ContractWorld, ContractRecipe, Task> Before { get; init; } = (_, _) => Task.CompletedTask;

        /// <summary>The event.</summary>
        public Func<ContractWorld, ContractRecipe, Task> During { get; init; } = (_, _) => Task.CompletedTask;

        public bool IsProtected { get; init; }

        public bool IsFull { get; init; }

        public bool HasReserve { get; init; } = true;

        public bool DeletesEntries { get; init; }
    }
}
