using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Runs the README's example as a loop in three processes, on three servers.</summary>
[Trait("Tier", "Full")]
public sealed class InvoiceTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Invoices_are_counted_exactly_although_programs_and_servers_are_killed_and_suspended()
    {
        await using var ensemble = new Ensemble(3, "tickTime=1000");
        await ensemble.StartAllAsync();
        var options = ensemble.ClientOfAll() with { RenewSession = true };
        await using var observer = await GrainKeeperClient.ConnectAsync(options);
        List<ChildProcess> programs = [Start(), Start(), Start()];
        var faults = TestDepth.Of(4, 24);
        try
        {
            await ProgressAsync();
            for (var fault = 0; fault < faults; fault++)
            {
                var leader = await ensemble.AllServeAsync();
                var victim = fault % 4 < 2 ? await SuspendHolderAsync() : ensemble[leader];
                if (fault % 2 == 0)
                {
                    victim.Signal(Signals.Stop);
                    await ProgressAsync();
                    victim.Signal(Signals.Continue);
                }
                else if (fault % 4 == 1)
                {
                    await victim.KillAsync();
                    programs.Add(Start());
                }
                else
                {
                    await ensemble.KillAsync(leader);
                    ensemble.Start(leader);
                }

                await ProgressAsync();
            }

            Assert.Equal(3, programs.Count(p => !p.HasExited));
            await Task.WhenAll(programs.Where(p => !p.HasExited).Select(p => p.KillAsync()));
            var node = await observer.GetDataAsync(InvoiceProgram.Node, consistency: ReadConsistency.Linearizable);
            var (count, issued) = (int.Parse(node.Data.Span, CultureInfo.InvariantCulture), Lines("invoice "));
            output.WriteLine($"{faults} faults, {node.Stat.Version} commits, count {count}, {issued.Count} issued");
            Assert.Equal(node.Stat.Version, count);
            Assert.Distinct(issued);

            // A killed program may have committed one number that it has not printed.
            Assert.InRange(count - issued.Count, 0, programs.Count + Lines(nameof(CommitInDoubtException)).Count);
        }
        finally
        {
            programs.ForEach(p => p.Dispose());
        }

        ChildProcess Start() => ChildProcess.Start(
            "dotnet", [typeof(InvoiceProgram).Assembly.Location, $"{options.Servers}", options.ClusterId]);

        List<string> Lines(string start) =>
            [.. programs.SelectMany(p => p.Lines).Where(l => l.StartsWith(start, StringComparison.Ordinal))];

        string Tails() => string.Join('\n', programs.Select(p => p.Tail));

        Task ProgressAsync()
        {
            var before = Lines("invoice ").Count;
            return Eventually.Is(() => Lines("invoice ").Count >= before + 50, "further invoices", 120_000, Tails);
        }

        async Task<ChildProcess> SuspendHolderAsync()
        {
            ChildProcess? holder = null;
            await Eventually.Is(
                async () =>
                {
                    holder?.Signal(Signals.Continue);
                    holder = await FindHolderAsync();
                    holder?.Signal(Signals.Stop);
                    return holder is not null && holder == await FindHolderAsync();
                },
                "a holder of the lock");
            return holder!;
        }

        async Task<ChildProcess?> FindHolderAsync()
        {
            var id = await new LeaderElection(observer, InvoiceProgram.Lock).GetLeaderAsync();
            return programs.Find(p => !p.HasExited && id is { } bytes && p.Id == BitConverter.ToInt32(bytes.Span));
        }
    }
}

/// <summary>The README's example, with several invoices in each holding.</summary>
internal static class InvoiceProgram
{
    public const string Node = "/last-invoice";
    public const string Lock = "/locks/invoices";

    public static async Task Main(string[] args)
    {
        await using var client = GrainKeeperClient.Start(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(args[0]),
            ClusterId = args[1],
            SessionTimeout = TimeSpan.FromSeconds(2),
            RenewSession = true,
        });

        // The input ends with the test's process.
        for (var end = Task.Run(System.Console.ReadLine); !end.IsCompleted;)
        {
            try
            {
                await IssueAsync(client);
            }
            catch (GrainKeeperException e)
            {
                System.Console.WriteLine($"{e.GetType().Name}: {e.Message}");
            }
        }
    }

    private static async Task IssueAsync(GrainKeeperClient client)
    {
        await client.CreateIfMissingAsync(Node, "0"u8.ToArray());
        var name = BitConverter.GetBytes(Environment.ProcessId);
        await using var held = await new DistributedLock(client, Lock).AcquireAsync(name);
        for (var i = 0; i < 10; i++)
        {
            var number = int.Parse(await client.GetTextAsync(Node), CultureInfo.InvariantCulture) + 1;
            await using var transaction = await client.Transactions.BeginAsync();
            transaction.Tree("root", new TreeOperation.SetData(Node, Encoding.UTF8.GetBytes($"{number}")));
            await transaction.Require(held).CommitOrThrowAsync();
            System.Console.WriteLine($"invoice {number}");
        }
    }
}
