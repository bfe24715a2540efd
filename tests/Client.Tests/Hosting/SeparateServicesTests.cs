using System.Buffers;
using System.Xml.Linq;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.DataProtection.Repositories;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>The two services that a host takes out of a transaction's work by itself.</summary>
public sealed class SeparateServicesTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Caches_and_keys_run_outside_of_a_work_wherever_they_are_registered(bool isWeb)
    {
        var (steps, given) = (new Steps(), new Cache(new()));
        IHostApplicationBuilder builder = isWeb
            ? WebApplication.CreateEmptyBuilder(new())
            : Host.CreateEmptyApplicationBuilder(new());
        (builder as WebApplicationBuilder)?.WebHost.UseKestrelCore();
        builder.Services.AddSingleton(steps).AddKeyedSingleton<IDistributedCache, Cache>("before")
            .AddGrainKeeperClient(settings => settings.Servers = server.ConnectString)
            .AddSingleton<IDistributedCache>(_ => new Cache(steps)).AddKeyedSingleton<IDistributedCache>("given", given)
            .Configure<KeyManagementOptions>(o => o.XmlRepository = new Keys(steps)).AddDataProtection();
        using (var host = (builder as WebApplicationBuilder)?.Build() ?? ((HostApplicationBuilder)builder).Build())
        {
            var services = host.Services;
            await using var transaction = await services.GetRequiredService<IGrainKeeperClient>().Transactions
                .BeginAsync();
            await transaction.CallAsync(async () =>
            {
                await services.GetRequiredService<IDistributedCache>().GetAsync("key");
                await services.GetRequiredKeyedService<IDistributedCache>("before").SetStringAsync("key", "value");
                await services.GetRequiredKeyedService<IDistributedCache>("given").RemoveAsync("key");
                services.GetDataProtector("test").Protect("secret");
                RefreshSynchronously(services.GetRequiredService<IDistributedCache>());
                steps.Note("work");
            });
        }

        Assert.Equal(["get", "set", "keys", "store", "refresh", "work in a work", "dispose"], steps.Distinct());
        Assert.Equal(2, steps.Count(step => step == "dispose"));
        Assert.Equal(["remove"], given.Steps);

        static void RefreshSynchronously(IDistributedCache cache) => cache.Refresh("key");
    }

    [Fact]
    public async Task Creation_and_each_method_of_a_cache_and_of_deletable_keys_run_outside_of_a_work()
    {
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        var steps = new Steps();
        await using var services = new ServiceCollection().AddSingleton<IDistributedCache>(_ => new BufferCache(steps))
            .Configure<KeyManagementOptions>(o => o.XmlRepository = new DeletableKeys(steps))
            .AddGrainKeeperClient(settings => settings.Servers = server.ConnectString).BuildServiceProvider();
        var keys = services.GetRequiredService<IOptions<KeyManagementOptions>>().Value.XmlRepository;

        await transaction.CallAsync(async () =>
        {
            var cache = (IBufferDistributedCache)services.GetRequiredService<IDistributedCache>();
            foreach (var method in typeof(IBufferDistributedCache).GetMethods()
                .Concat(typeof(IDistributedCache).GetMethods()))
            {
                var result = method.Invoke(cache, new object?[method.GetParameters().Length]);
                await (result as Task ?? Task.CompletedTask);
            }

            ((IDeletableXmlRepository)keys!).DeleteElements(_ => { });
        });

        Assert.Equal(
            ["create", "delete", "get", "get", "refresh", "refresh", "remove", "remove", "set", "set"],
            steps.Where(step => step != "buffer").Order());
        Assert.Equal(4, steps.Count(step => step == "buffer"));
    }

    [Fact]
    public void Cache_in_memory_keeps_its_type()
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        builder.Services.AddDistributedMemoryCache().AddGrainKeeperClient();
        using var host = builder.Build();

        Assert.IsType<MemoryDistributedCache>(host.Services.GetRequiredService<IDistributedCache>());
    }

    [Fact]
    public void Cache_with_a_further_interface_keeps_it()
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        builder.Services.AddSingleton<IDistributedCache, ClearableCache>().AddGrainKeeperClient();
        using var host = builder.Build();

        Assert.IsAssignableFrom<IClearable>(host.Services.GetRequiredService<IDistributedCache>());
    }

    private interface IClearable;

    private sealed class ClearableCache() : Cache(new()), IClearable;

    private sealed class Steps : List<string>
    {
        public void Note(string step) => Add(AmbientWork.IsRunning ? $"{step} in a work" : step);
    }

    private class Keys(Steps steps) : IXmlRepository
    {
        private readonly List<XElement> _all = [];

        protected Steps Steps => steps;

        public IReadOnlyCollection<XElement> GetAllElements()
        {
            steps.Note("keys");
            return _all;
        }

        public void StoreElement(XElement element, string friendlyName)
        {
            steps.Note("store");
            _all.Add(element);
        }
    }

    private sealed class DeletableKeys(Steps steps) : Keys(steps), IDeletableXmlRepository
    {
        public bool DeleteElements(Action<IReadOnlyCollection<IDeletableElement>> chooseElements)
        {
            Steps.Note("delete");
            return true;
        }
    }

    private sealed class BufferCache : Cache, IBufferDistributedCache
    {
        public BufferCache(Steps steps)
            : base(steps) => steps.Note("create");

        public bool TryGet(string key, IBufferWriter<byte> destination) => Note();

        public ValueTask<bool> TryGetAsync(
            string key, IBufferWriter<byte> destination, CancellationToken token = default) => new(Note());

        public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options) => Note();

        public ValueTask SetAsync(
            string key,
            ReadOnlySequence<byte> value,
            DistributedCacheEntryOptions options,
            CancellationToken token = default) => new(Task.FromResult(Note()));

        private bool Note()
        {
            Steps.Note("buffer");
            return false;
        }
    }

    private class Cache(Steps steps) : IDistributedCache, IDisposable
    {
        public Steps Steps => steps;

        public byte[]? Get(string key)
        {
            steps.Note("get");
            return null;
        }

        public async Task<byte[]?> GetAsync(string key, CancellationToken token = default)
        {
            await NoteAsync("get");
            return null;
        }

        public void Set(string key, byte[] value, DistributedCacheEntryOptions options) => steps.Note("set");

        public Task SetAsync(
            string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
            NoteAsync("set");

        public void Refresh(string key) => steps.Note("refresh");

        public Task RefreshAsync(string key, CancellationToken token = default) => NoteAsync("refresh");

        public void Remove(string key) => steps.Note("remove");

        public Task RemoveAsync(string key, CancellationToken token = default) => NoteAsync("remove");

        public void Dispose() => steps.Note("dispose");

        private async Task NoteAsync(string step)
        {
            await Task.Yield();
            steps.Note(step);
        }
    }
}
