using System.Data.Common;
using Dapper;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using static GrainKeeper.Client.Tests.Transactions.HotelContexts;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>One request to <see cref="HotelService"/>, and the steps that its endpoints share.</summary>
internal sealed class HotelVisit(HotelDatabases databases, IHttpContextAccessor accessor) : IDisposable
{
    private readonly HttpContext _http = accessor.HttpContext ?? throw new InvalidOperationException("no request");

    public HotelDatabases Databases => databases;

    public HotelEndpoint Endpoint => _http.GetEndpoint()!.Metadata.GetRequiredMetadata<HotelEndpoint>();

    public int Day => int.Parse(_http.Request.Query["day"]!, provider: null);

    /// <summary>The tenant that the request asks for.</summary>
    public string Asked => _http.Request.Query["tenant"]!;

    /// <summary>Whether the endpoint should throw at its end.</summary>
    public bool Fails => bool.Parse(_http.Request.Query["fails"]!);

    public string Other => Asked == HotelDatabases.North ? HotelDatabases.South : HotelDatabases.North;

    /// <summary>The tenant that the program has chosen so far; or null.</summary>
    public string? Tenant { get; set; }

    /// <summary>The connection string for the database of <see cref="Tenant"/>.</summary>
    public string Text => databases.TextOf(Tenant);

    /// <summary>What interceptors have seen. It is a part of the response.</summary>
    public List<string> Notes { get; } = [];

    public CancellationTokenSource Deadline { get; } = new();

    /// <summary>The endpoint's first context.</summary>
    public Hotel Db => Get(Endpoint.Context);

    public DatabaseFacade Database => Db.Database;

    public T Get<T>()
        where T : notnull => _http.RequestServices.GetRequiredService<T>();

    public Hotel Get(Type context) => (Hotel)_http.RequestServices.GetRequiredService(context);

    public string Choose(Tenancy tenancy) => databases.Choose(tenancy, Tenant);

    public IQueryable<Offer> All(Hotel? db = null) => (db ?? Db).Offers.Where(o => o.Day == Day && o.Name == "all");

    public Task<int> CountAsync(Hotel? db = null) => All(db).Select(o => o.Free).SingleAsync();

    public Task<string> SessionAsync() => Database.SqlQueryRaw<string>(databases.Session).SingleAsync();

    public void Add(string name, int free, DbContext? db = null) =>
        (db ?? Db).Add(new Offer { Day = Day, Name = $"{name}{free}", Free = free });

    /// <summary>Reads what is free, and saves a booking whose name depends on that. Returns what is left.</summary>
    public async Task<int> BookAsync(Hotel? db = null, CancellationToken token = default)
    {
        db ??= Db;
        var left = Take(db, await All(db).SingleAsync(token));
        await db.SaveChangesAsync(token);
        db.ChangeTracker.Clear();
        return left;
    }

    /// <summary>Like <see cref="BookAsync"/>, but blocks.</summary>
    public int Book()
    {
        var left = Take(Db, All().Single());
        Db.SaveChanges();
        Db.ChangeTracker.Clear();
        return left;
    }

    /// <summary>Like <see cref="BookAsync"/>, with Dapper.</summary>
    public async Task<int> BookAsync(DbConnection connection, DbTransaction? own = null, string table = "room")
    {
        var all = $"WHERE day = {Day} AND name = 'all'";
        var left = await connection.QuerySingleAsync<int>($"SELECT free - 1 FROM {table} {all}", null, own);
        await connection.ExecuteAsync(
            $"UPDATE {table} SET free = @left {all}; INSERT INTO {table} (day, name, free) VALUES (@Day, @name, @left)",
            new { left, Day, name = $"walker{left}" },
            own);
        return left;
    }

    public void Dispose() => Deadline.Dispose();

    private int Take(Hotel db, Offer all)
    {
        Add("guest", --all.Free, db);
        return all.Free;
    }
}
