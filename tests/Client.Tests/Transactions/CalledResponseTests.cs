using System.Diagnostics;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A caller in a transaction learns what the headers of a response say.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class CalledResponseTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData("HEAD", 5000, HttpCompletionOption.ResponseContentRead, "5000 5000")]
    [InlineData("GET", 5000, HttpCompletionOption.ResponseContentRead, "5000 5000")]
    [InlineData("GET", 0, HttpCompletionOption.ResponseHeadersRead, "0 0")]
    [InlineData("GET", 5000, HttpCompletionOption.ResponseHeadersRead, " 5000")]
    public async Task Response_has_its_length_unless_the_client_could_refuse_it_unread(
        string method, int size, HttpCompletionOption wait, string lengths)
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app => app.Map("/", () => Results.File(new byte[size])).JoinTransaction<CartStore>());
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        Assert.Equal(lengths, await transaction.CallAsync(async () =>
        {
            using var request = new HttpRequestMessage(new(method), "/");
            using var response = await service.Http.SendAsync(request, wait);
            var before = Length();
            await response.Content.ReadAsStreamAsync();
            return $"{before} {Length()}";

            string? Length() =>
                response.Content.Headers.NonValidated.TryGetValues("Content-Length", out var text) ? $"{text}" : null;
        }));
    }

    [Theory]
    [InlineData("/busy", "1")]
    [InlineData("/busy", "date")]
    [InlineData("/between", "1")]
    [InlineData("/callback", "1")]
    [InlineData("/busy", "3600")]
    public async Task RunAsync_waits_as_a_service_asks_or_gives_up_at_once(string path, string pause)
    {
        List<long> arrivals = [];
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.MapGet("/busy", (HttpResponse response) =>
            {
                arrivals.Add(Stopwatch.GetTimestamp());
                response.StatusCode = arrivals.Count == 1 ? 429 : 200;

                // Its clock is wrong.
                response.Headers.Date = "Sat, 01 Jan 2000 00:00:00 GMT";
                response.Headers.RetryAfter = pause == "date" ? "Sat, 01 Jan 2000 00:00:01 GMT" : pause;
            }).JoinTransaction<CartStore>();
            app.MapGet("/between", () => service.Http.GetStringAsync("/busy")).JoinTransaction<CartStore>();
            app.MapGet("/callback", (HttpContext http, CancellationToken _) => http.JoinTransactionAsync(
                (branch, end) => branch.CallAsync(() => service.Http.GetStringAsync("/busy", end), end)));
        });
        await using var connection = shop.Orders.CreateConnection();

        var error = await Record.ExceptionAsync(() => service.Keeper.Transactions.RunAsync(
            connection, (own, token) => own.CallAsync(() => service.Http.GetStringAsync(path, token), token)));

        if (pause == "3600")
        {
            Assert.Contains("try again in 3600 s", Assert.IsType<GrainKeeperException>(error).Message);
            Assert.Single(arrivals);
        }
        else
        {
            Assert.Equal((null, 2), (error, arrivals.Count));
            Assert.True(Stopwatch.GetElapsedTime(arrivals[0], arrivals[1]) >= TimeSpan.FromSeconds(1));
        }
    }
}
