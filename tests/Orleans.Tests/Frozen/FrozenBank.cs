using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests.Frozen;

/// <summary>
/// A program with a server and a grain of each kind that takes part in transactions. <c>tests/Fixtures/freeze.py</c>
/// compiles this folder with a release, so it may use only documented names.
/// </summary>
internal sealed class FrozenBank(IHost host) : IAsyncDisposable
{
    public const string Json = "json";
    public const string Binary = "binary";

    public IServiceProvider Services => host.Services;

    public IGrainFactory Grains => Services.GetRequiredService<IGrainFactory>();

    private IGrainKeeperClient Client => Services.GetRequiredService<IGrainKeeperClient>();

    /// <summary>Leaves 30 in each grain. The grain "prepared" gets 7 by a commit that it cannot store.</summary>
    public static async Task FreezeAsync(string root, int siloPort, int gatewayPort)
    {
        foreach (var format in new[] { Json, Binary })
        {
            var folder = Path.Combine(root, format);
            await using var bank = await StartAsync(folder, format, siloPort, gatewayPort);
            await bank.AddAsync(10);
            await bank.AddAsync(20);
            await bank.Grains.GetGrain<IFrozenEnlistedGrain>("applied").Add(0);
            var values = FrozenValues.SerializerOf(format, bank.Services).Serialize(FrozenValues.Of(format));
            await File.WriteAllBytesAsync(Path.Combine(folder, "values"), values.ToArray());
            bank.Services.GetRequiredService<FileGrainStorage>().KeepsPrepared = true;
            await using var transaction = await bank.EnlistAsync("prepared", 7, new() { WaitForParticipants = false });
            await transaction.CommitOrThrowAsync();
        }
    }

    public static async Task<FrozenBank> StartAsync(
        string folder, string format, int siloPort, int gatewayPort, ILoggerProvider? log = null)
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        _ = log is null ? builder.Logging.AddConsole() : builder.Logging.AddProvider(log);
        builder.Configuration["GrainKeeper:ConnectTimeout"] = "120s";
        builder.Configuration["GrainKeeper:DetectRollbacks"] = "true";
        builder.AddGrainKeeperServer(configure: s =>
        {
            (s["id"], s.DataDirectory) = ("1", Path.Combine(folder, "server"));
            (s["server.1"], s["log.segmentBytes"]) = ($"127.0.0.1:{siloPort}:{gatewayPort}", "65536");
        });
        builder.AddGrainKeeperClient();
        var states = Directory.CreateDirectory(Path.Combine(folder, "states")).FullName;
        builder.Services.AddSingleton(s => new FileGrainStorage(states, FrozenValues.SerializerOf(format, s)));
        builder.Services.AddKeyedSingleton<IGrainStorage>(
            "Default", (s, _) => s.GetRequiredService<FileGrainStorage>());
        builder.Services.AddSingleton<IGrainStorage>(s => s.GetRequiredService<FileGrainStorage>());
        builder.UseOrleans(silo => silo
            .AddParticipantGrain<FrozenTypedGrain>(allow: ["world:anyone"])
            .AddTransactionParticipant<IFrozenBytesGrain>("bytes", "root", ["world:anyone"])
            .UseGrainKeeperTransactions());
        var host = builder.Build();
        await host.StartAsync();
        return new(host);
    }

    /// <summary>Adds an amount to the two participant grains, and to the enlisted grain "applied".</summary>
    public async Task AddAsync(byte amount)
    {
        await using var participants = await Client.Transactions.BeginAsync();
        await participants.Grain("alice", new Saving(amount)).Grain("bytes", "bob", new[] { amount })
            .CommitOrThrowAsync();
        await using var enlisted = await EnlistAsync("applied", amount);
        await enlisted.CommitOrThrowAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await host.StopAsync();
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    private async Task<TransactionBuilder> EnlistAsync(string key, int amount, TransactionSettings? settings = null)
    {
        var transaction = await Client.Transactions.BeginAsync(settings);
        await transaction.EnlistAsync(
            Services.GetRequiredService<GrainTransactions>(),
            () => Grains.GetGrain<IFrozenEnlistedGrain>(key).Add(amount));
        return transaction;
    }
}
