namespace GrainKeeper.Core.AtomicCommit.Sql;

/// <summary>A parameter of a statement, with its database type.</summary>
public abstract record SqlValue
{
    private SqlValue()
    {
    }

    /// <summary>NULL; the database infers its type.</summary>
    public sealed record Null : SqlValue;

    /// <summary>A <c>text</c>, without the character 0.</summary>
    /// <param name="Value">The text.</param>
    public sealed record Text(string Value) : SqlValue;

    /// <summary>A <c>bigint</c>.</summary>
    /// <param name="Value">The number.</param>
    public sealed record BigInt(long Value) : SqlValue;

    /// <summary>A <c>double precision</c>.</summary>
    /// <param name="Value">The number.</param>
    public sealed record Double(double Value) : SqlValue;

    /// <summary>A <c>boolean</c>.</summary>
    /// <param name="Value">The value.</param>
    public sealed record Bool(bool Value) : SqlValue;

    /// <summary>A <c>bytea</c>.</summary>
    /// <param name="Value">The bytes.</param>
    public sealed record Bytes(ReadOnlyMemory<byte> Value) : SqlValue;

    /// <summary>A <c>numeric</c> of at most 28 digits, exactly as written: <c>-12.50</c>.</summary>
    /// <param name="Value">Digits with an optional sign and decimal point.</param>
    public sealed record Numeric(string Value) : SqlValue
    {
        /// <summary>Parses the number.</summary>
        /// <exception cref="FormatException">The text is not a number or has too many digits.</exception>
        public decimal ToDecimal() => SqlStatement.TryParse(Value, out var number) ? number : throw new FormatException("a numeric parameter is not a number, or has too many digits");
    }

    /// <summary>An untyped literal, like <c>'…'</c> in SQL, for dates, uuid, json and longer numbers. The database infers the type from the context.</summary>
    /// <param name="Value">The literal without quotes, and without the character 0.</param>
    public sealed record Literal(string Value) : SqlValue;
}
