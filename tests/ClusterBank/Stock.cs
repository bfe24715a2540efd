using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.ClusterBank;

/// <summary>The service that each order calls. Its log lets an operator find the order of a prepared branch.</summary>
internal static class Stock
{
    public static Task ReserveAsync(HttpContext http, NpgsqlDataSource ledger, string id) =>
        http.JoinTransactionAsync(ledger, async (_, connection, token) =>
        {
            await using var insert = connection.CreateCommand();
            insert.CommandText = "insert into reservations values ($1) returning pg_current_xact_id()::text";
            insert.Parameters.Add(new NpgsqlParameter { Value = id });
            var caller = $"{http.Request.Headers["GrainKeeper-Transaction"]}".Split('/')[0];
            Journal.Log($"{id} {caller} {await insert.ExecuteScalarAsync(token)}", "calls");
        });
}
