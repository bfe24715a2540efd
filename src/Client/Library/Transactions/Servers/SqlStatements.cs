using System.Globalization;
using GrainKeeper.Core.AtomicCommit.Sql;

namespace GrainKeeper.Client.Transactions;

/// <summary>Creates statements for the servers' databases from .NET values.</summary>
public static class SqlStatements
{
    /// <summary>Creates a statement.</summary>
    /// <param name="text">The SQL, with <c>$1</c>, <c>$2</c> and so on for the parameters.</param>
    /// <param name="parameters">Each is null, a string, bool, int, long, double, decimal, Guid or byte array.</param>
    /// <param name="rows">The number of rows that it must affect; null for any.</param>
    public static SqlStatement Create(string text, IEnumerable<object?> parameters, long? rows = null) =>
        new(text, [.. parameters.Select(ValueOf)], rows);

    private static SqlValue ValueOf(object? parameter) => parameter switch
    {
        null => new SqlValue.Null(),
        SqlValue value => value,
        string value => new SqlValue.Text(value),
        bool value => new SqlValue.Bool(value),
        int value => new SqlValue.BigInt(value),
        long value => new SqlValue.BigInt(value),
        double value => new SqlValue.Double(value),
        decimal value => new SqlValue.Numeric(value.ToString(CultureInfo.InvariantCulture)),
        Guid value => new SqlValue.Literal(value.ToString()),
        byte[] value => new SqlValue.Bytes(value),
        _ => throw new ArgumentException(
            $"a {parameter.GetType().Name} cannot be a parameter: pass it as a string, and cast it in the statement"),
    };
}
