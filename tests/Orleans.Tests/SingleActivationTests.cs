using System.Collections.Concurrent;
using GrainKeeper.Client;
using GrainKeeper.Orleans.Directories;
using GrainKeeper.Orleans.Nodes;
using GrainKeeper.Orleans.Storage;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;
using Npgsql;
using Orleans.Configuration;
using Orleans.Serialization;
using Orleans.Serialization.Serializers;
using Orleans.Storage;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests that only the activation in the grain directory can change its grain's state. Each activation has its own silo, which knows nothing of the others.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class SingleActivationTests(GrainKeeperFixture grainKeeperFixture)
{
    private const int Silos = 8;

    private readonly ServiceProvider _services = new ServiceCollection().AddSerializer().BuildServiceProvider();
    private readonly ClusterMembership _silos = new([.. Enumerable.Range(1, Silos).Select(SiloOf)]);
    private readonly ProviderNamespace _nodes = grainKeeperFixture.NewNodes();

    /// <summary>The ways in which an activation can lose its registration.</summary>
    public enum Loss
    {
        /// <summary>Another activation replaced it: a migration, or a silo that was declared dead.</summary>
        Replaced,

        /// <summary>Its entry was deleted.</summary>
        Deleted,

        /// <summary>Its entry was deleted, and another activation created it again. The new entry has the same version.</summary>
        DeletedAndCreated,

        /// <summary>Another silo deleted all entries of its silo, which was declared dead, and an activation there created it again.</summary>
        SiloDeclaredDead,
    }

    [Theory]
    [InlineData(Loss.Replaced)]
    [InlineData(Loss.Deleted)]
    [InlineData(Loss.DeletedAndCreated)]
    [InlineData(Loss.SiloDeclaredDead)]
    public async Task Activation_without_registration_can_neither_create_nor_write_nor_clear_state(Loss loss)
    {
        foreach (var deletes in new[] { false, true })
        {
            var old = await RegisterAsync(1, $"grain {deletes}", deletes);
            var written = new GrainState<Text> { State = new Text { Value = "old" } };
            await old.Storage.WriteStateAsync("written", old.Address.GrainId, written);

            Silo? successor = null;
            switch (loss)
            {
                case Loss.Replaced:
                    successor = NewSilo(2, $"grain {deletes}", deletes);
                    Assert.Equal(successor.Address, await successor.Directory.Register(successor.Address, old.Address));
                    break;
                case Loss.Deleted or Loss.DeletedAndCreated:
                    await NewSilo(2, "another").Directory.Unregister(old.Address);
                    break;
                default:
                    await NewSilo(2, "another").Directory.UnregisterSilos([SiloOf(1)]);
                    break;
            }

            if (loss is Loss.DeletedAndCreated or Loss.SiloDeclaredDead)
            {
                successor = await RegisterAsync(2, $"grain {deletes}", deletes);
            }

            var eTag = written.ETag;
            var errors = new[]
            {
                await Assert.ThrowsAsync<InconsistentStateException>(() => old.Storage.WriteStateAsync("new", old.Address.GrainId, new GrainState<Text> { State = new Text() })),
                await Assert.ThrowsAsync<InconsistentStateException>(() => old.Storage.WriteStateAsync("written", old.Address.GrainId, written)),
                await Assert.ThrowsAsync<InconsistentStateException>(() => old.Storage.ClearStateAsync("written", old.Address.GrainId, written)),
            };
            Assert.All(errors, e => Assert.Contains("this activation is no longer registered in the grain directory", e.Message, StringComparison.Ordinal));
            Assert.Equal((eTag, "old"), (written.ETag, written.State.Value));

            if (successor is not null)
            {
                Assert.True(successor.Registration!.FencingToken > old.Registration!.FencingToken);
                foreach (var (name, expected) in new[] { ("new", string.Empty), ("written", "old") })
                {
                    var state = new GrainState<Text> { State = new Text() };
                    await successor.Storage.ReadStateAsync(name, old.Address.GrainId, state);
                    Assert.Equal(expected, state.State.Value);
                    state.State.Value = "successor";
                    await successor.Storage.WriteStateAsync(name, old.Address.GrainId, state);
                    await successor.Storage.ClearStateAsync(name, old.Address.GrainId, state);
                }
            }
        }
    }

    [Fact]
    public async Task Registered_activation_writes_after_other_entries_of_its_bucket_were_deleted()
    {
        var activation = await RegisterAsync(1, "grain");
        var state = new GrainState<Text> { State = new Text() };
        var neighbour = Enumerable.Range(0, int.MaxValue).Select(i => $"neighbour {i}").First(n => EntryKey.Of(GrainOf(n)).Bucket == EntryKey.Of(GrainOf("grain")).Bucket);
        for (var i = 0; i < 3; i++)
        {
            await activation.Storage.WriteStateAsync("state", activation.Address.GrainId, state);
            var other = await RegisterAsync(2, neighbour);

            // In the second iteration the writer's own directory deletes the neighbour, and so knows that the bucket's number of deletions has changed.
            await (i == 1 ? activation : other).Directory.Unregister(other.Address);
        }

        await activation.Storage.ClearStateAsync("state", activation.Address.GrainId, state);
        Assert.False(state.RecordExists);
    }

    /// <summary>
    /// Activations replace each other, and each one writes until it is refused. Writes and registrations are ordered by
    /// their zxids. The last registration before each write must be that of the writer.
    /// </summary>
    [Fact]
    public async Task Racing_activations_never_write_after_registration_of_successor()
    {
        var rounds = TestDepth.Of(gate: 12, whole: 500);
        var registrations = new ConcurrentBag<long>();
        var writes = new ConcurrentBag<(long Zxid, long Token)>();
        var refused = 0;
        var key = EntryKey.Of(GrainOf("raced"), "state");
        await Task.WhenAll(Enumerable.Range(1, Silos).Select(async number =>
        {
            for (var i = 0; i < rounds; i++)
            {
                var silo = NewSilo(number, "raced");
                if (await silo.Directory.Lookup(silo.Address.GrainId) is { } registered)
                {
                    // Half of the successors replace the entry, the others delete it and create it again.
                    if ((number + i) % 2 == 0)
                    {
                        await silo.Directory.Register(silo.Address, registered);
                    }
                    else
                    {
                        await silo.Directory.Unregister(registered);
                    }
                }

                if (silo.Registration is null)
                {
                    await silo.Directory.Register(silo.Address);
                }

                if (silo.Registration is not { } registration)
                {
                    continue;
                }

                registrations.Add(registration.FencingToken);
                var state = new NodeTable(_nodes, "states");
                var entry = await state.ReadAsync(key);
                for (var n = 0; n < 10; n++)
                {
                    entry = entry is null ? await state.CreateAsync(key, default, registration) : await state.ReplaceAsync(key, entry.Tag, default, registration);
                    if (entry is null)
                    {
                        // The refused activation must have lost its registration: while it is registered, no other activation can change the state that it has read.
                        Assert.Null(await registration.ChecksAsync(isOutdated: true, CancellationToken.None));
                        Interlocked.Increment(ref refused);
                        break;
                    }

                    writes.Add((entry.Zxid, registration.FencingToken));
                }
            }
        }));

        var order = registrations.Order().ToList();
        Assert.All(writes, write => Assert.Equal(order.Last(token => token < write.Zxid), write.Token));
        Assert.True(refused > rounds && writes.Count > rounds, $"only {refused} activations were refused, and {writes.Count} writes succeeded");
    }

    [Fact]
    public async Task Write_of_unregistered_activation_or_for_another_grain_is_refused_with_remedy()
    {
        var unregistered = NewSilo(1, "worker");
        var registered = await RegisterAsync(1, "grain");
        await using var client = await GrainKeeperClient.ConnectAsync(grainKeeperFixture.Server.ClientOptions);
        var elsewhere = NewSilo(1, "elsewhere", nodes: new ProviderNamespace(client, _nodes.RootPath, null));
        Assert.Equal(elsewhere.Address, await elsewhere.Directory.Register(elsewhere.Address));
        foreach (var (storage, grain) in new[]
        {
            (unregistered.Storage, unregistered.Address.GrainId), (registered.Storage, unregistered.Address.GrainId), (NewStorage(elsewhere.Activation, false, _nodes), elsewhere.Address.GrainId),
        })
        {
            var error = await Assert.ThrowsAsync<OrleansException>(() => storage.WriteStateAsync("state", grain, new GrainState<Text> { State = new Text() }));
            Assert.StartsWith($"The state state of grain {grain} cannot be changed: the provider provider has the option EnforceSingleActivation", error.Message, StringComparison.Ordinal);
            Assert.EndsWith("store its state with a provider without this option", error.Message, StringComparison.Ordinal);
        }
    }

    /// <summary>Storage and directory with different sessions: the protection of Orleans' transactions must not be lost silently.</summary>
    [Fact]
    public async Task Unprotected_transactional_states_are_reported_once()
    {
        var registered = await RegisterAsync(1, "grain");
        await using var client = await GrainKeeperClient.ConnectAsync(grainKeeperFixture.Server.ClientOptions);
        using var log = new RecordingLoggerProvider();
        var storage = NewStorage(registered.Activation, false, new ProviderNamespace(client, _nodes.RootPath, null), enforces: false, log);
        await storage.WriteStateAsync("state", registered.Address.GrainId, new GrainState<Text> { State = new Text() });
        Assert.Empty(log.Problems);
        foreach (var name in new[] { "first", "second" })
        {
            await storage.ClearStateAsync(name, registered.Address.GrainId, new GrainState<TransactionalStateRecord<Text>>());
        }

        var warning = Assert.Single(log.Problems);
        Assert.StartsWith($"After a failure one grain can commit a transaction that another one aborts, for example {registered.Address.GrainId}: its state first", warning, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Statements_of_the_manual_refuse_changes_of_replaced_activation_in_PostgreSQL()
    {
        var page = Repository.Read("docs/use/orleans.md");
        var statements = page[(page.IndexOf("```sql", StringComparison.Ordinal) + 6)..].Split("```")[0].Split(";\n", StringSplitOptions.RemoveEmptyEntries);
        using var store = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB");
        await using var database = NpgsqlDataSource.Create($"Host=127.0.0.1;Port={store.Port};Username=gk;Database=postgres;Gss Encryption Mode=Disable");
        await RunAsync("CREATE TABLE account (id text PRIMARY KEY, balance int NOT NULL DEFAULT 0)");
        await RunAsync("INSERT INTO account VALUES ('existing')");
        await RunAsync(statements[0]);
        foreach (var account in new[] { "existing", "new" })
        {
            var old = await RegisterAsync(1, account);
            var successor = NewSilo(2, account);
            await successor.Directory.Register(successor.Address, old.Address);
            var (oldToken, token) = (new FencedGrain(old.Activation).GetFencingToken(), new FencedGrain(successor.Activation).GetFencingToken());
            Assert.Equal((1, 1), (await ActivateAsync(account, oldToken), await ChangeAsync(account, oldToken, 10)));
            Assert.Equal((1, 0), (await ActivateAsync(account, token), await ChangeAsync(account, oldToken, 20)));
            Assert.Equal((0, 1), (await ActivateAsync(account, oldToken), await ChangeAsync(account, token, 30)));
            Assert.Equal((1, 1), (await ActivateAsync(account, token), await ChangeAsync(account, token, 40)));
        }

        Task<int> ActivateAsync(string account, long token) => RunAsync(statements[1], ("id", account), ("token", token));

        Task<int> ChangeAsync(string account, long token, int balance) => RunAsync(statements[2], ("id", account), ("token", token), ("balance", balance));

        async Task<int> RunAsync(string text, params (string Name, object Value)[] parameters)
        {
            await using var command = database.CreateCommand(text);
            command.Parameters.AddRange(parameters.Select(p => new NpgsqlParameter(p.Name, p.Value)).ToArray());
            return await command.ExecuteNonQueryAsync();
        }
    }

    [Fact]
    public async Task Fencing_token_exists_only_for_registered_activation()
    {
        var silo = NewSilo(1, "grain");
        var error = Assert.Throws<InvalidOperationException>(() => new FencedGrain(silo.Activation).GetFencingToken());
        Assert.StartsWith("FencedGrain has no fencing token, because this activation is not registered in a grain directory of GrainKeeper", error.Message, StringComparison.Ordinal);
        await silo.Directory.Register(silo.Address);
        var first = new FencedGrain(silo.Activation).GetFencingToken();
        await silo.Directory.Unregister(silo.Address);
        Assert.True((await RegisterAsync(1, "grain")).Registration!.FencingToken > first);
    }

    private static SiloAddress SiloOf(int number) => SiloAddress.FromParsableString($"10.0.24.{number}:1000@5678");

    private static GrainId GrainOf(string name) => GrainId.Create("single", name);

    private async Task<Silo> RegisterAsync(int number, string grain, bool deletes = false)
    {
        var silo = NewSilo(number, grain, deletes);
        Assert.Equal(silo.Address, await silo.Directory.Register(silo.Address));
        return silo;
    }

    private Silo NewSilo(int number, string grain, bool deletes = false, ProviderNamespace? nodes = null)
    {
        nodes ??= _nodes;
        var activation = new Activation(new GrainAddress { GrainId = GrainOf(grain), ActivationId = ActivationId.NewId(), SiloAddress = SiloOf(number) });
        return new Silo(
            activation, new GrainKeeperGrainDirectory("directory", nodes, _silos, _silos, () => activation, NullLogger<GrainKeeperGrainDirectory>.Instance, CancellationToken.None), NewStorage(activation, deletes, nodes));
    }

    private GrainKeeperGrainStorage NewStorage(
        Activation activation, bool deletes, ProviderNamespace nodes, bool enforces = true,
        RecordingLoggerProvider? log = null)
    {
        var options = new GrainKeeperGrainStorageOptions
        {
            EnforceSingleActivation = enforces, DeleteStateOnClear = deletes, GrainStorageSerializer = new OrleansGrainStorageSerializer(_services.GetRequiredService<Serializer>()),
        };
        return new GrainKeeperGrainStorage(
            "provider",
            options,
            nodes,
            Options.Create(new ClusterOptions { ServiceId = "shop" }),
            _services.GetRequiredService<IActivatorProvider>(),
            () => activation,
            log?.For<GrainKeeperGrainStorage>() ?? NullLogger<GrainKeeperGrainStorage>.Instance);
    }

    /// <summary>A silo with one activation.</summary>
    private sealed record Silo(Activation Activation, GrainKeeperGrainDirectory Directory, GrainKeeperGrainStorage Storage)
    {
        public GrainAddress Address => Activation.Address;

        public GrainRegistration? Registration => Activation.GetComponent<GrainRegistration>();
    }

    private sealed class FencedGrain(IGrainContext context) : IGrainBase
    {
        public IGrainContext GrainContext => context;
    }
}
