//! Prints the rules of replication, the invariants with the places where each is asserted and
//! checked, and the catalogue of seeded bugs, as Markdown.

fn main() {
    println!("# Rules\n\n{}", broker::replica::rules::markdown());
    println!("# Invariants\n\n{}", broker::invariants::markdown());
    println!("# Seeded bugs\n\n{}", broker::chaos::catalogue::markdown());
}
