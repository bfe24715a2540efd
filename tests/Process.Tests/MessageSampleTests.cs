using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Process.Tests.Harness;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using static System.StringComparison;

namespace GrainKeeper.Process.Tests;

/// <summary>Calls the service of <c>samples/Messages</c>, with and without its adapters.</summary>
[Trait("Tier", "Full")]
public sealed class MessageSampleTests(MessageSampleTests.Servers servers)
    : IClassFixture<MessageSampleTests.Servers>, IAsyncLifetime
{
    private const string Message = "message ";
    private const string Refusal = "would not be a part of the running transaction";

    private readonly ServiceProvider _clients = new ServiceCollection()
        .AddHttpClient(string.Empty).AddGrainKeeperTransactionHandler().Services.BuildServiceProvider();

    private readonly string _database = $"messages_{Guid.NewGuid():N}";
    private GrainKeeperClient _client = null!;
    private ChildProcess? _service;
    private string? _address;

    private IEnumerable<string> Messages =>
        _service!.Lines.Where(l => l.StartsWith(Message, Ordinal)).Select(l => l[Message.Length..]).Order();

    public async Task InitializeAsync()
    {
        _client = await servers.Keeper.ConnectAsync();
        await QueryAsync($"create database {_database}", "postgres");
    }

    public async Task DisposeAsync()
    {
        _service?.Dispose();
        await _clients.DisposeAsync();
        await _client.DisposeAsync();
    }

    [Theory]
    [InlineData("cap")]
    [InlineData("wolverine")]
    public async Task Without_its_adapter_a_library_sends_the_message_of_an_aborted_order(string library)
    {
        await StartAsync(library, "--Adapter=false");

        await using (var transaction = await _client.Transactions.BeginAsync())
        {
            await CallAsync(transaction, "orders/aborted");
        }

        await ExpectAsync(messages: ["aborted"], orders: []);
    }

    [Theory]
    [InlineData("cap", """select "Content" from cap.published where "StatusName" <> 'Succeeded'""", "publish")]
    [InlineData(
        "wolverine",
        "select status from wolverine.wolverine_incoming_envelopes where status <> 'Handled'",
        "publish",
        "invoke")]
    public async Task With_its_adapter_a_library_sends_only_committed_messages_and_each_once(
        string library, string unsent, params string[] refused)
    {
        await StartAsync(library);
        foreach (var endpoint in refused)
        {
            await using var transaction = await _client.Transactions.BeginAsync();
            var before = _service!.Lines.Count;
            Assert.False(await CallAsync(transaction, $"{endpoint}/{endpoint}"));
            await _service.WaitForLineAsync(l => l.Contains(Refusal, Ordinal), TimeSpan.FromMinutes(1), before);
        }

        if (library == "wolverine")
        {
            await using var transaction = await _client.Transactions.BeginAsync();
            Assert.True(await CallAsync(transaction, "undo/undone"), _service!.Output);
            await transaction.CommitOrThrowAsync();
        }

        foreach (var path in (string[])["orders/aborted", "orders/aborted-later?delay=1"])
        {
            await using var transaction = await _client.Transactions.BeginAsync();
            Assert.True(await CallAsync(transaction, path), _service!.Output);
        }

        await using (var transaction = await _client.Transactions.BeginAsync())
        {
            Assert.True(await CallAsync(transaction, "orders/committed"), _service!.Output);

            // A later request without a transaction overtakes the prepared one.
            Assert.True(await PostAsync("orders/plain"), _service.Output);
            await Eventually.Is(() => Messages.Contains("plain"), () => _service.Output);
            Assert.Equal(["plain"], Messages);
            await transaction.CommitOrThrowAsync();
        }

        // The libraries would find the message in their tables only after 30 s.
        await Eventually.Is(() => Messages.Contains("committed"), () => _service.Output, 20_000);
        await using (var transaction = await _client.Transactions.BeginAsync())
        {
            Assert.True(await CallAsync(transaction, "orders/later?delay=1"), _service.Output);
            await transaction.CommitOrThrowAsync();
        }

        // A message that stays unsent in the table would be repeated.
        await Eventually.Is(async () => await QueryAsync(unsent) is [], () => _service.Output, 20_000);
        await ExpectAsync(messages: ["committed", "later", "plain"], orders: ["committed", "later", "plain"]);
    }

    [Theory]
    [InlineData("CapService.cs", "Dispatcher>()")]
    [InlineData("WolverineService.cs", "WolverineAdapter<Store>")]
    public void Manual_registers_an_adapter_as_the_sample_does(string host, string name)
    {
        var page = Repository.Read("docs/use/transactions-works.md");
        var registration = Repository.Read("samples/Messages/" + host).Split('\n')
            .Single(line => line.Contains(name, Ordinal));

        Assert.Contains($"`{registration.Trim()}`", page, Ordinal);
    }

    private async Task StartAsync(string library, params string[] options)
    {
        _service = ServerProgram.Start(
            SampleTests.Program("Messages"),
            [library, servers.AddressOf(_database), .. options],
            environment: [("GrainKeeper__Servers", servers.Keeper.ConnectString)]);
        (_address, _) = await _service.WaitForLineAsync(l => l.StartsWith("http://", Ordinal), TimeSpan.FromMinutes(2));
    }

    private async Task<bool> CallAsync(TransactionBuilder transaction, string path)
    {
        var succeeded = false;
        await transaction.CallAsync(async () => succeeded = await PostAsync(path));
        return succeeded;
    }

    private async Task<bool> PostAsync(string path)
    {
        var http = _clients.GetRequiredService<IHttpClientFactory>().CreateClient();
        using var response = await http.PostAsync($"{_address}/{path}", null);
        return response.IsSuccessStatusCode;
    }

    private async Task ExpectAsync(string[] messages, string[] orders)
    {
        const string Prepared = "select gid from pg_prepared_xacts where database = current_database()";
        await Eventually.Is(
            async () => !messages.Except(Messages).Any() && await QueryAsync(Prepared) is [], () => _service!.Output);
        Assert.Equal(messages, Messages);
        Assert.Equal(orders, await QueryAsync("select id from orders order by id"));
    }

    private async Task<List<string>> QueryAsync(string statement, string? database = null)
    {
        await using var source = NpgsqlDataSource.Create(servers.AddressOf(database ?? _database));
        await using var command = source.CreateCommand(statement);
        await using var rows = await command.ExecuteReaderAsync();
        List<string> values = [];
        while (await rows.ReadAsync())
        {
            values.Add(rows.GetString(0));
        }

        return values;
    }

    /// <summary>A GrainKeeper server and PostgreSQL.</summary>
    public sealed class Servers : IAsyncLifetime
    {
        private ExternalStoreProcess _postgres = null!;

        public GrainKeeperTestServer Keeper { get; private set; } = null!;

        public string AddressOf(string database) =>
            $"Host=127.0.0.1;Port={_postgres.Port};Username=gk;Database={database}";

        public async Task InitializeAsync()
        {
            _postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
            Keeper = await GrainKeeperTestServer.StartAsync();
        }

        public async Task DisposeAsync()
        {
            _postgres.Dispose();
            await Keeper.DisposeAsync();
        }
    }
}
